package fanout

import (
	"cmp"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// hedging is the state of a call that holds peers back. It is guarded by flight.mu.
type hedging struct {
	spares
	delay time.Duration
	timer waitlist.Timer // nil while it has nothing to do

	hedged   set           // the members that the timer has called
	hedgedAt time.Duration // of the last hedge, since the start of the call
	paid     bool          // that hedge was charged to the budget

	// Memory for the usual sizes.
	orderSpace [3]adaptive.Candidate
	setSpace   [3]uint64
}

// holdBack marks as spare the peers that the call starts without, and returns them. zoneOf is empty without Zone.
func (c *call[P, T]) holdBack(delay time.Duration, zoneOf []int32) (uncalled set) {
	h, n := &hedging{delay: delay}, c.ballot.rule.Words()
	sets := slices.Grow(h.setSpace[:0], 3*n)[:3*n]
	c.hedging, h.ballot, h.spare, h.awaited, uncalled = h, &c.ballot, sets[:n], sets[n:2*n], sets[2*n:]
	h.order = slices.Grow(h.orderSpace[:0], len(c.peers))
	for i := range c.peers {
		if p := &c.peers[i]; p.status == pending {
			h.order = append(h.order, adaptive.Candidate{Peer: int32(i), Member: p.member})
			h.spare.put(p.member)
		}
	}
	if len(zoneOf) > 0 {
		slices.SortStableFunc(h.order, func(a, b adaptive.Candidate) int { return cmp.Compare(zoneOf[a.Peer], zoneOf[b.Peer]) })
	}
	if c.adaptive {
		c.rank()
	}
	if h.extend(h.awaited.add(h.votes)); c.adaptive || len(zoneOf) > 0 { // a plain Hedge promises the whole prefix
		h.trim(h.awaited)
	}
	h.spare.remove(h.awaited.remove(h.votes))
	if c.adaptive {
		c.addProbes()
	}
	for i := range c.peers {
		c.peers[i].spare = h.spare.has(c.peers[i].member)
	}
	return uncalled.add(h.spare)
}

// replaceLocked calls the spares that the response of a peer makes necessary. A failed peer is replaced even if the
// awaited ones are enough, since a hedge may have been sent because they are late.
func (c *call[P, T]) replaceLocked(p *peer[P, T]) {
	h := c.hedging
	if p.failure != nil && !p.spare && !p.probe {
		failed := h.newSet()
		failed.put(p.member)
		c.callSparesLocked(h.backups(failed), AttemptReplacement)
	}
	c.callSparesLocked(h.needed(), AttemptReplacement)
	if h.timer == nil && len(h.factions) > 1 { // spares that were of no use to one faction may help another
		c.armHedgeLocked(c.elapsed())
	}
}

func (c *call[P, T]) callSparesLocked(members set, why Attempt) {
	c.hedging.spare.remove(members)
	c.hedging.awaited.add(members)
	for i := range c.peers {
		if p := &c.peers[i]; members.has(p.member) {
			p.spare, p.calledAt = false, c.elapsed()
			c.group.engine.Await(c.key, p.id, true)
			c.enqueueLocked(p, why)
		}
	}
}

func (c *call[P, T]) armHedgeLocked(now time.Duration) {
	if h := c.hedging; h.delay != waitlist.Forever && h.spare.len() > 0 {
		h.timer = c.group.clock.AfterFunc(c.nextHedge(now), c.onHedge)
	}
}

func (c *call[P, T]) onHedge() {
	if !c.undecided() || c.checkDeadlines() {
		return
	}
	c.mu.Lock()
	defer c.unlockAndSend()
	if !c.undecided() {
		return
	}
	h, now := c.hedging, c.elapsed()
	if c.adaptive {
		c.reorder(false) // the next spare may have hung since the start
	}
	switch picks := h.backups(h.awaited); {
	case picks == nil && !c.adaptive:
		h.timer = nil
		return
	case picks == nil: // other calls must learn that these peers are late, or they would all be rescued by them
		c.blameLocked(now, (*adaptive.Peer).Unanswered)
	case !c.adaptive || c.admitHedgeLocked(picks, now):
		c.group.hedges.sent.Add(1)
		c.callSparesLocked(picks, AttemptHedge)
		h.hedged = picks.add(h.hedged)
	}
	h.timer.Reset(c.nextHedge(now))
}

// endHedgingLocked stops the timer, and tells the group how the call went.
func (c *call[P, T]) endHedgingLocked() {
	h := c.hedging
	if h.timer != nil {
		h.timer.Stop()
	}
	if c.err == nil && h.hedged.keep(h.votes).len() > 0 {
		c.group.hedges.won.Add(1)
	}
	if c.adaptive {
		c.learnLocked()
	}
}
