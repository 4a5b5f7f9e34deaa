package fanout

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/internal/adaptive"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/window"
)

// record is all that a group knows about one peer. Its limits, Adaptive, Stats, the debug page and the metrics read it.
//
// A call keeps the records that it started with. So once PeerUp has dropped a record, RPCs from before the peer's
// restart no longer count against it.
type record struct {
	inFlight   atomic.Int64 // RPCs that have neither returned nor been canceled; zero without MaxInFlight
	stragglers atomic.Int64
	idle       atomic.Bool // no call has named the peer since the last sweep

	mu      sync.Mutex
	totals  seam.Totals // zero without TrackPeers
	learned adaptive.Peer

	canceledAfter time.Duration // a moving average. A far peer has no other sign of its latency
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
	switch a.finding {
	case noEvidence:
		t.Canceled++
	case responsive:
		t.Successes++
		t.SuccessTime += a.took.Seconds()
		t.Latency += (a.took - t.Latency) / time.Duration(min(t.Successes, averageOver))
	case faulty:
		t.Failures++
		t.LastError = a.failure
	}
	// A healthy peer often takes up to this many times its mean, the more so since a tight deadline lowers that mean.
	const tail = 3
	if byCaller := a.overdue && p.calledAt+a.took < f.group.timeout; byCaller && a.took < max(tail*t.Latency, r.canceledAfter) {
		t.Evidence.Answers++ // the caller was impatient
		return
	}
	r.weighLocked(a, p.calledAt == 0, p.probe)
}

// averageOver is the weight of a record's moving averages.
const averageOver = 16

// weighLocked adds an RPC to the evidence that its peer is judged by. first says that the call started with it.
func (r *record) weighLocked(a *observation, first, probe bool) {
	e := &r.totals.Evidence
	if a.silent && a.finding == faulty {
		e.Timeouts++
	} else {
		e.Answers++
	}
	var failed, blamed float64
	switch {
	case a.finding == faulty:
		failed, e.LastFailure = 1, a.failure
	case a.finding == noEvidence:
		if first { // a hedge is expected to lose
			e.Beaten.Add(a.took)
			e.Streak.Add(a.took)
			r.canceledAfter += (a.took - r.canceledAfter) / time.Duration(min(e.Beaten.N, averageOver))
		}
		return
	case a.failure != nil:
		blamed, e.LastBlame = 1, a.failure
	default:
		if first { // a spare finishes only the expensive requests
			e.Succeeded(a.took, !probe || a.items == 0) // the probe of a Gather may have only one item
		}
		if a.itemOutages > 0 {
			failed, e.LastFailure = float64(a.itemOutages)/float64(a.items), a.lastOutage
		}
		if a.itemBlames > 0 {
			blamed, e.LastBlame = float64(a.itemBlames)/float64(a.items), a.lastBlame
		}
	}
	if e.Results++; !a.silent {
		e.Streak = window.Durations{}
	}
	e.Failures += math.Ceil(failed)
	e.FailedShare += failed
	if e.Blamed += blamed; first {
		e.BlamedFirst += blamed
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

// sweep forgets the peers that no call has named since the last sweep, except for their totals and running RPCs.
func (rs *records) sweep() {
	for id, r := range rs.all {
		if !r.idle.Swap(true) {
			continue
		}
		r.mu.Lock()
		r.learned = adaptive.Peer{}
		if r.totals.Requests == 0 && r.inFlight.Load() == 0 && r.stragglers.Load() == 0 {
			rs.byID.CompareAndDelete(id, r)
		}
		r.mu.Unlock()
	}
}
