package fanout

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/internal/adaptive"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// record is all that a group knows about one peer. MaxStragglers, Adaptive, Stats, the debug page and the metrics read it.
//
// A call keeps the records that it started with. So once PeerUp has dropped a record, RPCs from before the peer's
// restart no longer count against it.
type record struct {
	stragglers atomic.Int64
	idle       atomic.Bool // no call has named the peer since the last sweep

	mu      sync.Mutex
	totals  seam.Totals // zero without TrackPeers
	learned adaptive.Peer
}

// countRequest counts an RPC that starts, or that was skipped.
func (r *record) countRequest(sent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.totals.Requests++; sent {
		r.totals.RPCs++
	}
}

// track counts an RPC that has returned.
func (f *flight[P, T]) track(p *peer[P, T], a *observation) {
	r := p.record
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &r.totals
	if !a.silent {
		t.Answers++
	}
	if a.finding != noEvidence {
		t.Streak, t.StreakTime = 0, 0
	}
	switch a.finding {
	case noEvidence:
		t.Canceled++
		t.FailureStreak = 0
		t.Streak++
		t.StreakTime += a.took.Seconds()
	case responsive:
		const weight = 16 // of the moving average
		t.Successes++
		t.FailureStreak = 0
		t.SuccessTime += a.took.Seconds()
		t.Latency += (a.took - t.Latency) / time.Duration(min(t.Successes, weight))
	case faulty:
		t.Failures++
		t.FailureStreak++
		t.LastError = a.failure
	}
}

// records has a record for each peer in use, by id.
type records struct{ byID sync.Map }

// get returns the record of a peer that a call names.
func (rs *records) get(id uint64) *record {
	found, ok := rs.byID.Load(id)
	if !ok {
		found, _ = rs.byID.LoadOrStore(id, new(record))
	}
	r := found.(*record)
	if r.idle.Load() {
		r.idle.Store(false)
	}
	return r
}

func (rs *records) drop(id uint64) { rs.byID.Delete(id) }

func (rs *records) all(yield func(uint64, *record) bool) {
	rs.byID.Range(func(id, r any) bool { return yield(id.(uint64), r.(*record)) })
}

// sweepEvery is the number of calls between two sweeps.
const sweepEvery = 4096

// sweep forgets the peers that no call has named since the last sweep, except for their totals and stragglers.
func (rs *records) sweep() {
	for id, r := range rs.all {
		if !r.idle.Swap(true) {
			continue
		}
		r.mu.Lock()
		r.learned = adaptive.Peer{}
		if r.totals.Requests == 0 && r.stragglers.Load() == 0 {
			rs.byID.CompareAndDelete(id, r)
		}
		r.mu.Unlock()
	}
}
