package fanout

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// This file connects a call to package adaptive, which has the rules.

// hedges is what the hedged calls of a group share.
type hedges struct {
	mu                sync.Mutex
	sent, won, denied uint64
	pacer             adaptive.Pacer
}

// rank sets the delay of an adaptive call, and moves the peers that it avoids to the end of its order.
func (c *call[P, T]) rank() {
	h, group := c.hedging, &c.group.hedges
	group.mu.Lock()
	trial := group.pacer.Begin()
	c.typical = group.pacer.Typical()
	if delay, learned := group.pacer.Delay(); learned || h.delay == 0 {
		h.delay = delay
	}
	group.mu.Unlock()

	for i := range h.order {
		r := c.peers[h.order[i].Peer].record
		r.mu.Lock()
		h.order[i].Cost = r.learned.Cost(c.typical)
		r.mu.Unlock()
	}
	adaptive.Rank(h.order, h.rule, trial && adaptive.AffordsTrial(h.delay, c.timeLeft(0)))
}

// addProbes notes in each peer's record how the call treats it, and calls the spares that have been idle for too long.
func (c *call[P, T]) addProbes() {
	h := c.hedging
	spares := h.spare.len()
	for _, candidate := range h.order {
		p := &c.peers[candidate.Peer]
		p.record.mu.Lock()
		p.probe = p.record.learned.Named(candidate, h.awaited.has(p.member), spares)
		p.record.mu.Unlock()
		if p.probe {
			h.spare.drop(p.member)
			h.awaited.put(p.member)
		}
	}
}

// nextHedge returns how long the call waits for its next hedge, now after its start.
func (c *call[P, T]) nextHedge(now time.Duration) time.Duration {
	h := c.hedging
	if !c.adaptive {
		return h.delay
	}
	return adaptive.Wait(h.delay, c.timeLeft(now), h.denied)
}

// admitHedgeLocked reports whether the call may hedge now, and counts that.
func (c *call[P, T]) admitHedgeLocked(now time.Duration) bool {
	h, group := c.hedging, &c.group.hedges
	group.mu.Lock()
	defer group.mu.Unlock()
	if c.adaptive {
		budget, ok := group.pacer.Spend(now, c.timeLeft(now))
		if !ok {
			group.denied++
			h.denied++
			return false
		}
		h.hedgedAt, h.paidBy = now, budget
	}
	group.sent++
	h.denied = 0
	return true
}

// learnLocked takes in the end of an adaptive call. RPCs that are still running count now, since without CancelUnused
// those to a hung peer would not return before the Timeout.
func (c *call[P, T]) learnLocked(hedgeWon bool) {
	if c.decider == 0 {
		if c.err.End == waitlist.EndTimedOut || c.err.End == waitlist.EndCanceled {
			c.blameLateLocked(c.elapsed(), true)
		}
		return
	}
	h, group, now := c.hedging, &c.group.hedges, c.lastReturn
	if c.blameLateLocked(now, false); c.err != nil && !h.blamesRequest() {
		return
	}
	group.mu.Lock()
	defer group.mu.Unlock()
	group.pacer.Succeeded(now)
	if hedgeWon && now-h.hedgedAt <= h.delay {
		group.pacer.Refund(h.paidBy)
	}
}

// blameLateLocked holds the RPCs that the call has not heard against their peers. That includes those that have returned
// since the verdict, as an RPC does that shares the call's deadline.
func (c *call[P, T]) blameLateLocked(now time.Duration, timedOut bool) {
	for i := range c.peers {
		if p := &c.peers[i]; p.unheard() {
			p.record.mu.Lock()
			if !timedOut {
				p.record.learned.Abandoned(now-p.calledAt, c.typical)
			} else if p.calledAt == 0 {
				p.record.learned.TimedOut(now, c.typical)
			}
			p.record.mu.Unlock()
		}
	}
}
