package fanout

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// This file connects a call to package adaptive, which has the rules.

// hedges is what the hedged calls of a group share.
type hedges struct {
	sent, won, denied atomic.Uint64

	mu    sync.Mutex
	pacer adaptive.Pacer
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
	c.reorder((*adaptive.Peer).Cost, trial && adaptive.AffordsTrial(h.delay, c.timeLeft(0)))
}

// reorder ranks the peers by what the group knows now.
func (c *call[P, T]) reorder(cost func(*adaptive.Peer, time.Duration) time.Duration, trial bool) {
	h := c.hedging
	for i := range h.order {
		r := c.peers[h.order[i].Peer].record
		r.mu.Lock()
		h.order[i].Cost = cost(&r.learned, c.typical)
		r.mu.Unlock()
	}
	adaptive.Rank(h.order, h.rule, trial)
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
	return adaptive.Wait(h.delay, now, c.timeLeft(now), h.denied)
}

// admitHedgeLocked reports whether an adaptive call may hedge to these members now.
func (c *call[P, T]) admitHedgeLocked(members set, now time.Duration) bool {
	h, paid, left := c.hedging, true, c.timeLeft(now)
	c.eachPeer(func(_ int32, p *adaptive.Peer) { paid = paid && p.Affords(now, left) })
	admitted := paid || adaptive.Overdue(h.delay, now, left)
	c.eachPeer(func(member int32, p *adaptive.Peer) {
		if paid {
			p.Spend()
		} else if admitted && members.has(member) {
			admitted = p.Rescue(now, c.typical)
		}
	})
	if h.denied = !admitted; admitted {
		h.hedgedAt, h.paid = now, paid
	} else {
		c.group.hedges.denied.Add(1)
		c.blameLocked(now, (*adaptive.Peer).Abandoned) // so that later calls need no hedge
	}
	return admitted
}

// eachPeer visits what the group has learned about each peer that the call may use.
func (c *call[P, T]) eachPeer(visit func(member int32, p *adaptive.Peer)) {
	for _, candidate := range c.hedging.order {
		r := c.peers[candidate.Peer].record
		r.mu.Lock()
		visit(candidate.Member, &r.learned)
		r.mu.Unlock()
	}
}

// learn updates the cost of a peer by an RPC that has returned. learnLocked covers those that are overdue or canceled.
func (f *flight[P, T]) learn(p *peer[P, T], o *observation) {
	r := p.record
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case o.overdue:
	case o.finding == responsive:
		if r.learned.Responded(o.took); p.calledAt > 0 {
			r.learned.Hedged(o.took, true)
		}
	case o.finding == faulty:
		r.learned.Failed(f.typical)
	}
}

// learnLocked takes in the end of an adaptive call. RPCs that are still running count now, since without CancelUnused
// those to a hung peer would not return before the Timeout.
func (c *call[P, T]) learnLocked(hedgeWon bool) {
	if c.decider == 0 {
		if c.err.End == waitlist.EndTimedOut || c.err.End == waitlist.EndCanceled {
			now := c.elapsed()
			c.blameLocked(now, func(p *adaptive.Peer, after, typical time.Duration) {
				if after == now { // not a hedge, which had only the rest
					p.TimedOut(after, typical)
				}
			})
		}
		return
	}
	h, group, now := c.hedging, &c.group.hedges, c.lastReturn
	if c.blameLocked(now, (*adaptive.Peer).Abandoned); c.err != nil && !c.err.blamesRequest {
		return
	}
	group.mu.Lock()
	group.pacer.Succeeded(now)
	group.mu.Unlock()
	if hedgeWon && h.paid && now-h.hedgedAt <= h.delay {
		c.eachPeer(func(_ int32, p *adaptive.Peer) { p.Refund() })
	}
}

// blameLocked holds the RPCs that the call has not heard against their peers. That includes those that have returned
// since the verdict, as an RPC does that shares the call's deadline.
func (c *call[P, T]) blameLocked(now time.Duration, blame func(p *adaptive.Peer, after, typical time.Duration)) {
	for i := range c.peers {
		if p := &c.peers[i]; p.unheard() {
			p.record.mu.Lock()
			if p.calledAt > 0 {
				p.record.learned.Hedged(now-p.calledAt, false)
			}
			blame(&p.record.learned, now-p.calledAt, c.typical)
			p.record.mu.Unlock()
		}
	}
}
