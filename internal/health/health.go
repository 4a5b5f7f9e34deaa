// Package health decides which peers of a list are unhealthy, and which
// lists are worst off. The debug page and the metrics adapters share it, so they agree.
//
// A list keeps totals and no timestamps, and nothing here runs in the background. Each
// check therefore compares the list with a baseline: an earlier check, at least [Grace]
// old as soon as there is one. A peer is silent or lagging on either kind of evidence:
//
//   - Confirmed: it has had Grace to deliver what it owed at the baseline, and has not.
//   - Estimated: since the baseline it has fallen further behind than requests in flight
//     plausibly explain. This names a dead peer at the first look, but a large burst that
//     is caught in flight can fool it, so alerts do not use it.
//
// The other states come from the results of requests: see [Traffic].
package health

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// Grace is how long a healthy peer may take to respond.
const Grace = time.Second

// Thresholds of the estimates. docs/operating.md states them.
const (
	minUnanswered = 20
	minLag        = 1000
	horizon       = 10 * time.Second
)

// State is the health of a peer. Higher is worse.
type State int8

// Lagging applies to watermark lists, Slow to fanout groups, and the rest to all waiting lists.
const (
	OK State = iota
	Slow
	Lagging
	Failing
	Silent
	Down
)

func (s State) String() string {
	return [...]string{"ok", "slow", "lagging", "failing", "silent", "down"}[s]
}

// Peer is the health of one peer of one list.
type Peer struct {
	waitlist.PeerStatus
	State      State
	Confirmed  bool // State is not OK, and not an estimate
	MatchKnown bool
	Traffic    *Traffic // nil unless the list tracks its failures

	// Behind is the lag in a log, if MatchKnown. Otherwise it counts the requests left
	// without a response since the last baseline at which the peer was keeping up.
	Behind uint64

	match uint64
	owes  bool // a response is due from it
}

// Report is the result of one check. It is immutable.
type Report struct {
	Peers    []Peer        // sorted by id
	Log      bool          // the list is a watermark list
	Group    bool          // the list belongs to a fanout group
	Hedges   seam.Hedges   // of that group
	Interval time.Duration // age of the baseline; 0 at the first check
	Failures float64       // share of calls since the baseline that failed or were rejected

	at            time.Time
	calls, failed uint64
	quorum        waitlist.Quorum
	head          uint64 // the highest match or the watermark, whichever is greater
	anyMatch      bool
}

// Monitor checks one list. It is safe for concurrent use.
type Monitor struct {
	read func(*Report)
	last atomic.Pointer[Report] // of a waiting list; never nil

	mu       sync.Mutex
	baseline *Report // before the first check, a list that has done nothing
	next     *Report // becomes the baseline once it is Grace old; nil before the first check
}

// Check reads and judges the peers. now is the time on the list's clock.
func (m *Monitor) Check(now time.Time, stats waitlist.Stats) *Report {
	r := &Report{at: now, calls: Calls(stats)}
	r.failed = r.calls - stats.Reached - stats.Completed
	last := m.last.Load() // before reading, or the totals of a concurrent check could look like a reset
	m.read(r)

	m.mu.Lock()
	defer m.mu.Unlock()
	base := m.baseline
	if m.next == nil {
		m.baseline, m.next = r, r
	} else {
		if now.Sub(m.next.at).Abs() >= Grace { // Abs: a clock that was set back must not freeze the baseline
			m.baseline, m.next = m.next, r
		}
		base, r.Interval = m.baseline, max(now.Sub(m.baseline.at), 0)
	}
	r.judge(base, stats.Parked)
	if !r.Log {
		r.judgeTraffic(last)
		m.last.Store(r)
	}
	return r
}

// Calls counts the calls that have a result: they have ended or were rejected.
func Calls(stats waitlist.Stats) uint64 {
	calls := stats.Refused
	for _, n := range stats.Ends() {
		calls += n
	}
	return calls
}

func (r *Report) judge(base *Report, parked int) {
	if calls := excess(r.calls, base.calls); calls > 0 {
		r.Failures = float64(excess(r.failed, base.failed)) / float64(calls)
	}
	for i := range r.Peers {
		if r.Log {
			r.judgeLag(&r.Peers[i], base)
		} else {
			r.judgeSilence(&r.Peers[i], base, uint64(parked))
		}
	}
}

func (r *Report) judgeSilence(p *Peer, base *Report, parked uint64) {
	was, _ := base.peer(p.Peer)
	if p.Requests < was.Requests || p.Answers < was.Answers || was.Down != nil && p.Down == nil {
		was = Peer{} // PeerUp has reset the totals
	}
	requests, answers := p.Requests-was.Requests, p.Answers-was.Answers
	p.Behind = excess(requests, answers)
	missed := excess(p.Behind, parked) // a parked request may have been sent just now
	switch {
	case p.Down != nil:
		p.State, p.Confirmed = Down, true
	case answers == 0 && (was.State == Silent || was.owes && r.Interval >= Grace):
		p.State, p.Confirmed = Silent, r.Interval >= Grace
	case missed >= minUnanswered && float64(missed) >= r.inFlight(requests), missed >= minLag && parked == 0:
		p.State = Silent
	}
	if answers == 0 {
		p.Behind += was.Behind
		p.owes = was.owes || requests > 0
	} else {
		// It may have died during the interval. If the load has stopped too, no later request
		// will show that. A peer that was silent before has recovered instead.
		p.owes = p.Behind >= minUnanswered && was.State != Silent
	}
}

// inFlight returns how many of the n requests or indexes since the baseline a healthy peer
// may still owe: half of them, but no more than horizon's worth.
func (r *Report) inFlight(n uint64) float64 {
	return float64(n) * horizon.Seconds() / max(r.Interval, 2*horizon).Seconds()
}

func (r *Report) judgeLag(p *Peer, base *Report) {
	was, member := base.peer(p.Peer)
	appended := excess(r.head, base.head)
	var overdue bool // it lacks something that the log had at the baseline
	var lost uint64  // how much its lag has grown
	switch {
	case p.MatchKnown:
		overdue, lost = p.match < min(base.head, r.head), excess(p.Behind, was.Behind)
	case r.anyMatch && !was.MatchKnown: // otherwise a term has just begun
		overdue, lost = member && base.anyMatch, appended
	}
	p.Confirmed = overdue && r.Interval >= Grace
	if p.Confirmed || overdue && was.State == Lagging || lost >= minLag && float64(lost) >= r.inFlight(appended) {
		p.State = Lagging
	}
}

func (r *Report) peer(id waitlist.PeerID) (Peer, bool) {
	i, found := slices.BinarySearchFunc(r.Peers, id, func(p Peer, id waitlist.PeerID) int { return cmp.Compare(p.Peer, id) })
	if !found {
		return Peer{}, false
	}
	return r.Peers[i], true
}

// excess returns a - b, or 0 if b is greater.
func excess(a, b uint64) uint64 { return a - min(a, b) }
