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
	s.order = slices.Grow(block.orderSpace[:0], len(c.legs))
	for i := range c.legs {
		if l := &c.legs[i]; !l.skipped {
			s.order = append(s.order, adaptive.Candidate{Peer: int32(i), Member: l.member})
			s.spare.put(l.member)
		}
	}
	s.groupZones(zoneOf, func(c adaptive.Candidate) int32 { return c.Peer })
	block.hedging = hedging{planner: c, order: s.order, delay: delay}
	c.spares, c.hedging = s, &block.hedging
	if c.adaptive {
		c.beginAdaptive()
	}
	called := s.first(c.adaptive || len(zoneOf) > 0)
	if c.adaptive {
		c.addProbes(called)
	}
	s.take(called)
	for i := range c.legs {
		c.legs[i].spare = s.spare.has(c.legs[i].member)
	}
	uncalled.putAll(s.spare) // a copy, because the list retains it
	return uncalled
}

func (c *call[P, T]) rankQuorums(trial bool) { adaptive.Rank(c.spares.order, c.spares.rule, trial) }
func (c *call[P, T]) tallySuccessesLocked()  {}

func (c *call[P, T]) planHedgeLocked() hedgePlan {
	s := c.spares
	useful := s.viable(s.newSet(), s.failures)
	useful.keepOnly(s.spare)
	return hedgePlan{picks: s.backups(s.awaited), allOrNone: true, useful: useful}
}

// replaceLocked calls the spares that the response of a peer makes necessary.
func (c *call[P, T]) replaceLocked(l *leg[P, T]) {
	s := c.spares
	reliedOn := !l.spare && !l.probe
	c.sendLocked(s.takeReplacements(l.member, reliedOn && l.failure != nil), AttemptReplacement)
	// Restart the hedge timer after a disagreement. A spare that was of no use to one faction may
	// help another.
	if !c.hedging.ticking && len(s.factions) > 1 && s.spare.len() > 0 {
		c.armHedgeLocked(c.elapsed())
	}
}

func (c *call[P, T]) sendLocked(picks set, why Attempt) {
	c.spares.take(picks)
	for i := range c.legs {
		if l := &c.legs[i]; picks.has(l.member) {
			l.spare, l.calledAt = false, c.elapsed()
			c.group.engine.Await(c.key, l.id, true)
			c.enqueueLocked(l, why)
		}
	}
}
