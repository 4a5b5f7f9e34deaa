package fanout

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// holdBack chooses the peers that the call starts with. It marks the other peers as spares, and
// returns those spares. zoneOf is empty if Options.Zone is not set.
func (c *call[P, T]) holdBack(delay time.Duration, zoneOf []int32) (uncalled set) {
	block := new(struct { // one allocation for the usual sizes
		hedging
		spares
		orderSpace [usualReplicas]adaptive.Candidate
		setSpace   [3]uint64
	})
	s, n := &block.spares, c.ballot.rule.Words()
	sets := slices.Grow(block.setSpace[:0], 3*n)[:3*n]
	s.ballot, s.spare, s.awaited, uncalled = &c.ballot, sets[:n], sets[n:2*n], sets[2*n:]
	s.order = slices.Grow(block.orderSpace[:0], len(c.peers))
	for i := range c.peers {
		if p := &c.peers[i]; !p.skipped {
			s.order = append(s.order, adaptive.Candidate{Peer: int32(i), Member: p.member})
			s.spare.put(p.member)
		}
	}
	s.groupZones(zoneOf, func(c adaptive.Candidate) int32 { return c.Peer })
	block.hedging = hedging{planner: c, order: s.order, delay: delay}
	c.spares, c.hedging = s, &block.hedging
	if c.adaptive {
		c.rank()
	}
	called := s.first(c.adaptive || len(zoneOf) > 0)
	if c.adaptive {
		c.addProbes(called)
	}
	s.take(called)
	for i := range c.peers {
		c.peers[i].spare = s.spare.has(c.peers[i].member)
	}
	return uncalled.add(s.spare)
}

func (c *call[P, T]) rankQuorums(trial bool) { adaptive.Rank(c.spares.order, c.spares.rule, trial) }
func (c *call[P, T]) recordLocked()          {}

func (c *call[P, T]) planHedgeLocked() (picks, spares set) {
	s := c.spares
	return s.backups(s.awaited), s.viable(s.newSet(), s.failures).keep(s.spare)
}

// replaceLocked calls the spares that the response of a peer makes necessary.
func (c *call[P, T]) replaceLocked(p *peer[P, T]) {
	s := c.spares
	c.sendLocked(s.replacements(p.member, p.failure != nil && !p.spare && !p.probe), AttemptReplacement)
	// Restart the hedge timer after a disagreement. A spare that was of no use to one faction may
	// help another.
	if !c.hedging.ticking && len(s.factions) > 1 && s.spare.len() > 0 {
		c.armHedgeLocked(c.elapsed())
	}
}

func (c *call[P, T]) sendLocked(picks set, why Attempt) {
	c.spares.take(picks)
	for i := range c.peers {
		if p := &c.peers[i]; picks.has(p.member) {
			p.spare, p.calledAt = false, c.elapsed()
			c.group.engine.Await(c.key, p.id, true)
			c.enqueueLocked(p, why)
		}
	}
}
