package fanout

import (
	"slices"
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
	f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
		c.Cost, c.Serving = learned.Cost(f.typical), learned.Serving
	})
	f.hedging.planner.rankQuorums(trial)
}

// addProbes notes in each peer's record how the call treats it, and adds the spares that have been idle too long to called.
func (f *flight[P, T]) addProbes(called set) {
	spares := len(f.hedging.order) - called.len()
	var now time.Time
	if f.group.trackPeers { // which cannot judge a peer that is hardly called
		now = f.group.clock.Now()
	}
	f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
		p := &f.peers[c.Peer]
		if p.probe = learned.Named(*c, called.has(p.member), spares, now); p.probe {
			called.put(p.member)
		}
	})
}

// admitLocked returns the peers that an adaptive call may hedge to now, given the results of planHedgeLocked.
func (f *flight[P, T]) admitLocked(picks, spares set, now time.Duration) (admitted set) {
	solvent, noRescue, overdue := make(set, len(picks)), slices.Clone(picks), true
	f.eachUnheard(func(p *peer[P, T], learned *adaptive.Peer) {
		overdue = overdue && (p.probe || learned.Overdue(f.hedging.delay, now))
	})
	f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
		if learned.Affords() {
			solvent.put(c.Member)
		}
		if overdue && learned.Rescue(now, f.typical) {
			noRescue.drop(c.Member)
		}
	})
	refused, paid := make(set, len(picks)), solvent.len() == len(f.hedging.order)
	if spares == nil { // each pick decides for itself
		refused, paid = noRescue.remove(solvent), slices.Clone(picks).keep(solvent).len() > 0
	} else if !paid && noRescue.len() > 0 {
		refused = spares
	}
	admitted = picks.remove(refused)
	if adaptive.Desperate(now, f.timeLeft(now), overdue) {
		f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
			if refused.has(c.Member) && learned.LastResort(now, f.since.Add(now)) {
				admitted.put(c.Member)
			}
		})
	}
	if refused.remove(admitted).len() > 0 {
		f.group.hedges.denied.Add(1)
		f.blameLocked(now, (*adaptive.Peer).Denied)
	}
	if admitted.len() > 0 {
		f.hedging.hedgedAt = now
		f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
			learned.Book(c, admitted.has(c.Member), paid, f.since.Add(now))
		})
	}
	return admitted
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
	f.blameLocked(now, (*adaptive.Peer).Unanswered)
	f.eachLearned(func(c *adaptive.Candidate, learned *adaptive.Peer) {
		learned.Settle(c, max(0, now-h.hedgedAt), h.delay)
	})
}

// eachLearned visits each peer that the call may use, under the lock of its record.
func (f *flight[P, T]) eachLearned(visit func(*adaptive.Candidate, *adaptive.Peer)) {
	for i, c := range f.hedging.order {
		r := f.peers[c.Peer].record
		r.mu.Lock()
		visit(&f.hedging.order[i], &r.learned)
		r.mu.Unlock()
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
	return adaptive.RPC{Call: f.key, Typical: f.typical, Took: took, Backup: p.calledAt > 0, Smaller: int(p.smaller)}
}
