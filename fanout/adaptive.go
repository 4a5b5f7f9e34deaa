package fanout

import (
	"sync"
	"sync/atomic"
	"time"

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
	c.reorder(trial)
}

// reorder ranks the peers by what the group knows now.
func (c *call[P, T]) reorder(trial bool) {
	h := c.hedging
	for i := range h.order {
		r := c.peers[h.order[i].Peer].record
		r.mu.Lock()
		h.order[i].Cost = r.learned.Cost(c.typical)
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
	return adaptive.Wait(h.delay, now, c.timeLeft(now))
}

// admitHedgeLocked reports whether an adaptive call may hedge to these members now.
func (c *call[P, T]) admitHedgeLocked(picks set, now time.Duration) bool {
	h, paid, rescued := c.hedging, true, true
	c.eachLearned(func(p *peer[P, T], learned *adaptive.Peer) {
		paid = paid && learned.Affords()
		if picks.has(p.member) {
			rescued = rescued && learned.Rescue(now, c.typical)
		} else if p.unheard() && !p.probe {
			rescued = rescued && learned.Overdue(h.delay, now)
		}
	})
	if !paid && !rescued {
		c.group.hedges.denied.Add(1)
		c.blameLocked(now, (*adaptive.Peer).Denied)
		return false
	}
	h.hedgedAt, h.paid = now, paid
	c.eachLearned(func(p *peer[P, T], learned *adaptive.Peer) {
		if paid {
			learned.Spend()
		}
		if picks.has(p.member) {
			learned.Hedged()
		}
	})
	return true
}

// learnLocked takes in the end of an adaptive call. RPCs that are still running count now, since without CancelUnused
// those to a hung peer would not return before the Timeout.
func (c *call[P, T]) learnLocked() {
	h, group, now := c.hedging, &c.group.hedges, c.lastReturn
	if c.decider == 0 {
		now = c.elapsed()
	} else if c.err == nil || c.err.blamesRequest {
		group.mu.Lock()
		group.pacer.Succeeded(now)
		group.mu.Unlock()
	}
	if c.blameLocked(now, (*adaptive.Peer).Unanswered); h.paid {
		c.eachLearned(func(_ *peer[P, T], learned *adaptive.Peer) { learned.Charge(max(0, now-h.hedgedAt), h.delay) })
	}
}

// eachLearned visits each peer that the call may use, under the lock of its record.
func (c *call[P, T]) eachLearned(visit func(*peer[P, T], *adaptive.Peer)) {
	for _, candidate := range c.hedging.order {
		p := &c.peers[candidate.Peer]
		p.record.mu.Lock()
		visit(p, &p.record.learned)
		p.record.mu.Unlock()
	}
}

// blameLocked holds the RPCs that the call has not heard against their peers. That includes those that have returned
// since the verdict, as an RPC does that shares the call's deadline.
func (c *call[P, T]) blameLocked(now time.Duration, blame func(*adaptive.Peer, adaptive.RPC)) {
	for i := range c.peers {
		if p := &c.peers[i]; p.unheard() {
			p.record.mu.Lock()
			blame(&p.record.learned, c.describe(p, now-p.calledAt))
			p.record.mu.Unlock()
		}
	}
}

// learn takes in an RPC that has returned. learnLocked covers those that are overdue or canceled.
func (f *flight[P, T]) learn(p *peer[P, T], o *observation) {
	r, rpc := p.record, f.describe(p, o.took)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case o.overdue || o.finding == noEvidence:
	case o.finding == faulty:
		r.learned.Failed(rpc)
	case o.failure != nil:
		r.learned.Rejected(rpc)
	default:
		r.learned.Responded(rpc)
	}
}

func (f *flight[P, T]) describe(p *peer[P, T], took time.Duration) adaptive.RPC {
	return adaptive.RPC{Call: f.key, Typical: f.typical, Took: took, Backup: p.calledAt > 0}
}
