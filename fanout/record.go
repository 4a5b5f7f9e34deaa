package fanout

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/window"
)

// record is everything that a group knows about one peer. It is read by the group's limits,
// Adaptive, Stats, the debug page and the metrics.
//
// A call keeps the records that it started with. Once PeerUp has dropped a record, the RPCs from
// before the peer's restart therefore no longer count against the peer.
type record struct {
	// inFlight counts the RPCs that have neither returned nor been canceled. It stays zero without
	// MaxInFlight.
	inFlight   atomic.Int64
	stragglers atomic.Int64
	idle       atomic.Bool // no call has named the peer since the last sweep
	progress

	mu      sync.Mutex
	totals  seam.Totals // zero without TrackPeers
	learned adaptive.Peer

	// canceledAfter is a moving average of the time after which RPCs to the peer were canceled. For
	// a distant peer that never responds in time, it is the only sign of the peer's latency.
	canceledAfter time.Duration
}

// countRequest counts an RPC that starts, or that was skipped.
func (r *record) countRequest(sent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.totals.Requests++
	if sent {
		r.totals.RPCs++
	} else {
		r.totals.Evidence.Skipped++
	}
}

// track counts an RPC that has returned.
func (f *flight[P, T]) track(l *leg[P, T], a *observation) {
	if a.itemTimeout { // count the RPC as if rpc had returned the item's error
		a = &observation{finding: faulty, failure: a.lastOutage, pastDeadline: true, noResponse: true, took: a.took}
	}
	r := l.record
	r.mu.Lock()
	defer r.mu.Unlock()
	t := &r.totals
	if !a.noResponse {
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
	// A healthy peer often takes up to tail times its mean latency, especially since a tight
	// deadline lowers the measured mean. If the caller's deadline ended the RPC sooner than that,
	// the timeout is no evidence against the peer.
	const tail = 3
	if byCaller := a.pastDeadline && l.calledAt+a.took < f.group.timeout; byCaller && a.took < max(tail*t.Latency, r.canceledAfter) {
		t.Evidence.Canceled++ // the caller was impatient
		return
	}
	r.weighLocked(a, l.calledAt == 0, l.probe)
}

// averageOver is the weight of a record's moving averages.
const averageOver = 16

// weighLocked adds an RPC to the evidence by which its peer's health is judged. first reports
// whether the call started with this RPC.
func (r *record) weighLocked(a *observation, first, probe bool) {
	e := &r.totals.Evidence
	switch {
	case a.finding == noEvidence:
		e.Canceled++
	case a.noResponse && a.finding == faulty:
		e.Timeouts++
	default:
		e.Responses++
	}
	var failed, blamed float64
	switch {
	case a.finding == faulty:
		failed, e.LastFailure = 1, a.failure
	case a.finding == noEvidence:
		if first { // a hedge is expected to lose
			e.Beaten.Add(a.took)
			e.BeatenInARow.Add(a.took)
			r.canceledAfter += (a.took - r.canceledAfter) / time.Duration(min(e.Beaten.N, averageOver))
		}
		return
	case a.failure != nil:
		blamed, e.LastBlame = 1, a.failure
	default:
		if first { // a spare finishes only the expensive requests
			// The probe of a Gather may have only one item, so its latency is not typical.
			e.Succeeded(a.took, !probe || a.items == 0)
		}
		if a.itemOutages > 0 {
			failed, e.LastFailure = float64(a.itemOutages)/float64(a.items), a.lastOutage
		}
		if a.itemBlames > 0 {
			blamed, e.LastBlame = float64(a.itemBlames)/float64(a.items), a.lastBlame
		}
	}
	if !a.noResponse {
		e.BeatenInARow = window.Durations{}
	}
	e.Failures += math.Ceil(failed)
	e.FailedShare += failed
	e.Blamed += blamed
	if first {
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

// sweep forgets what Adaptive has learned about each peer that no call has named since the last
// sweep. It also drops the peer's record, unless the record has totals or running RPCs.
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

// observation is what an RPC that has returned shows about its peer. TrackPeers, Adaptive and
// MaxInFlight read it.
type observation struct {
	finding      finding
	failure      error // nil after a success
	class        waitlist.Class
	pastDeadline bool // it failed after the call's deadline
	noResponse   bool // it timed out, by that deadline or its own, or it panicked or exited
	itemTimeout  bool // it returned nil after the call's deadline, but an item has lastOutage
	took         time.Duration
	itemResults
}

// served reports whether the RPC, or one of its items, had a result other than an outage.
func (o *observation) served() bool {
	return o.finding == responsive && (o.items == 0 || o.itemOutages < o.items)
}

// itemResults counts the results of a Gather's RPC that succeeded.
type itemResults struct {
	items       int
	itemOutages int // items with an error that blames the peer
	itemBlames  int // items with an error that blames the request

	lastOutage, lastBlame error // of those items
}

type finding uint8

const (
	noEvidence finding = iota // it was canceled
	responsive                // a success, or an error that blames the request
	faulty
)

// findingOf returns what an error of that class shows.
func findingOf(class waitlist.Class) finding {
	if class > 0 || class == waitlist.Fatal {
		return responsive
	}
	return faulty
}

// addItemError counts the error of an item. Items must be added from last to first.
func (o *itemResults) addItemError(err error, class waitlist.Class) {
	if findingOf(class) == faulty {
		o.itemOutages, o.lastOutage = o.itemOutages+1, cmp.Or(o.lastOutage, err)
	} else {
		o.itemBlames, o.lastBlame = o.itemBlames+1, cmp.Or(o.lastBlame, err)
	}
}
