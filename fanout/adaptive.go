package fanout

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// This file connects a Call or Gather to package adaptive, which has the rules.

// hedges is what the hedged calls of a group share.
type hedges struct {
	sent, won, denied atomic.Uint64

	mu    sync.Mutex
	pacer adaptive.Pacer
}

// rank sets the delay of an adaptive call, and moves the peers that it avoids to the end of its order.
func (f *flight[P, T]) rank() {
	h, group := f.hedging, &f.group.hedges
	group.mu.Lock()
	trial := group.pacer.Begin()
	f.typical = group.pacer.Typical()
	if delay, learned := group.pacer.Delay(); learned || h.delay == 0 {
		h.delay = delay
	}
	group.mu.Unlock()
	f.reorder(trial)
}

// reorder ranks the peers by what the group knows now.
func (f *flight[P, T]) reorder(trial bool) {
	h := f.hedging
	for i := range h.order {
		r := f.peers[h.order[i].Peer].record
		r.mu.Lock()
		h.order[i].Cost = r.learned.Cost(f.typical)
		r.mu.Unlock()
	}
	h.planner.rankQuorums(trial)
}

// addProbes notes in each peer's record how the call treats it, and calls the spares that have been idle for too long.
func (f *flight[P, T]) addProbes(called, spare set) {
	spares := spare.len()
	var now time.Time
	if f.group.trackPeers { // which cannot judge a peer that is hardly called
		now = f.group.clock.Now()
	}
	for _, candidate := range f.hedging.order {
		p := &f.peers[candidate.Peer]
		p.record.mu.Lock()
		p.probe = p.record.learned.Named(candidate, called.has(p.member), spares, now)
		p.record.mu.Unlock()
		if p.probe {
			spare.drop(p.member)
			called.put(p.member)
		}
	}
}

// nextHedge returns how long the call waits for its next hedge, now after its start.
func (f *flight[P, T]) nextHedge(now time.Duration) time.Duration {
	h := f.hedging
	if !f.adaptive {
		return h.delay
	}
	return adaptive.Wait(h.delay, now, f.timeLeft(now))
}

// admitHedgeLocked reports whether an adaptive call may hedge to these members now.
func (f *flight[P, T]) admitHedgeLocked(picks set, now time.Duration) bool {
	h, paid, rescued := f.hedging, true, true
	f.eachLearned(func(p *peer[P, T], learned *adaptive.Peer) {
		paid = paid && learned.Affords()
		rescued = rescued && (!picks.has(p.member) || learned.Rescue(now, f.typical))
	})
	f.eachUnheard(func(p *peer[P, T], learned *adaptive.Peer) {
		rescued = rescued && (p.probe || learned.Overdue(h.delay, now))
	})
	if !paid && !rescued {
		f.group.hedges.denied.Add(1)
		f.blameLocked(now, (*adaptive.Peer).Denied)
		return false
	}
	h.hedgedAt, h.paid = now, paid
	f.eachLearned(func(p *peer[P, T], learned *adaptive.Peer) {
		if paid {
			learned.Spend()
		}
		if picks.has(p.member) {
			learned.Hedged()
		}
	})
	return true
}

// learnLocked takes in the end of an adaptive call, which was served if it or any of its items succeeded. RPCs that are
// still running count now, since without CancelUnused those to a hung peer would not return before the Timeout.
func (f *flight[P, T]) learnLocked(served bool) {
	h, group, now := f.hedging, &f.group.hedges, f.lastReturn
	if f.decider == 0 {
		now = f.elapsed()
	} else if served || f.err.blamesRequest {
		group.mu.Lock()
		group.pacer.Succeeded(now)
		group.mu.Unlock()
	}
	if f.blameLocked(now, (*adaptive.Peer).Unanswered); h.paid {
		f.eachLearned(func(_ *peer[P, T], learned *adaptive.Peer) { learned.Charge(max(0, now-h.hedgedAt), h.delay) })
	}
}

// eachLearned visits each peer that the call may use, under the lock of its record.
func (f *flight[P, T]) eachLearned(visit func(*peer[P, T], *adaptive.Peer)) {
	for _, candidate := range f.hedging.order {
		p := &f.peers[candidate.Peer]
		p.record.mu.Lock()
		visit(p, &p.record.learned)
		p.record.mu.Unlock()
	}
}

// blameLocked holds the RPCs that the call has not heard against their peers. That includes those that have returned
// since the verdict, as an RPC does that shares the call's deadline.
func (f *flight[P, T]) blameLocked(now time.Duration, blame func(*adaptive.Peer, adaptive.RPC)) {
	f.eachUnheard(func(p *peer[P, T], learned *adaptive.Peer) { blame(learned, f.describe(p, now-p.calledAt)) })
}

// eachUnheard visits each RPC that the call has not heard, under the lock of its peer's record.
func (f *flight[P, T]) eachUnheard(visit func(*peer[P, T], *adaptive.Peer)) {
	for p := range f.all {
		if p.unheard() {
			p.record.mu.Lock()
			visit(p, &p.record.learned)
			p.record.mu.Unlock()
		}
	}
}

// learn takes in an RPC that has returned. One of a Gather has failed if all its items have. learnLocked covers those that
// are overdue or canceled.
func (f *flight[P, T]) learn(p *peer[P, T], o *observation) {
	r, rpc := p.record, f.describe(p, o.took)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case o.overdue || o.finding == noEvidence:
	case o.items > 0 && o.itemOutages == o.items && p.attempt != AttemptFirst && !p.probe: // they may fail everywhere
	case o.finding == faulty || o.items > 0 && o.itemOutages == o.items:
		r.learned.Failed(rpc)
	case o.failure != nil || o.items > 0 && o.itemOutages+o.itemBlames == o.items:
		r.learned.Rejected(rpc)
	default:
		r.learned.Responded(rpc)
	}
}

func (f *flight[P, T]) describe(p *peer[P, T], took time.Duration) adaptive.RPC {
	return adaptive.RPC{Call: f.key, Typical: f.typical, Took: took, Backup: p.calledAt > 0}
}
