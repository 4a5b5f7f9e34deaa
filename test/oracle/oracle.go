package oracle

import (
	"math"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// oracle is a second implementation of a list, as simple as possible: slices that every call scans in full. It
// calls no functions itself. For each call of the real list it claims what that call has to claim. Each function
// that the real list then calls must be one that the oracle has claimed, once, with the same outcome.
type oracle[K comparable] struct {
	capacity    int
	timeout     time.Duration // of an entry that asks for none
	clock       func() time.Duration
	sweepsAt    *time.Duration         // the time of a sweep that the oracle makes up for
	view        func(e *entry[K]) view // who has answered
	onEnd       bool                   // the list tells each end
	tracksPeers bool

	parked   []*entry[K]            // in order of registration
	settling []*entry[K]            // ended, but answers still count
	retained []*entry[K]            // succeeded and settled, with Retain
	ended    map[*waiter[K]]*ending // claimed, and the callback has not begun, or the Wait not returned
	untold   []*ending              // of Waits: OnEnd has not been told
	settled  map[*entry[K]]view     // claimed a second time, and the function has not begun
	remind   map[*entry[K]]view     // due for a reminder that has not begun
	running  int                    // claimed, and the function is not back; Waits have none
	books    waitlist.Stats         // without the gauges
	closed   bool                   // takes nothing more
	shut     bool                   // and has given back what it held
	causes   map[*waitlist.Session]error
	down     map[waitlist.PeerID]error
	totals   map[waitlist.PeerID]*peerTotals[K]
	seen     [numEvents]int
}

func newOracle[K comparable](s setup, now func() time.Duration, viewed func(e *entry[K]) view) oracle[K] {
	o := oracle[K]{
		capacity: s.capacity, timeout: s.timeout, clock: now, view: viewed, onEnd: s.has(hookOnEnd),
		ended: map[*waiter[K]]*ending{}, settled: map[*entry[K]]view{}, remind: map[*entry[K]]view{},
		causes: map[*waitlist.Session]error{}, down: map[waitlist.PeerID]error{},
		tracksPeers: s.trackPeers, totals: map[waitlist.PeerID]*peerTotals[K]{},
	}
	if o.timeout == 0 {
		o.timeout = 10 * time.Second
	}
	return o
}

// entry is what is parked, or settling, under a key.
type entry[K comparable] struct {
	key     K
	rule    *ruling
	first   *waiter[K]   // who parked it
	waiters []*waiter[K] // in order of joining
	since   time.Duration
	answers

	deadline due
	byCtx    bool // its first Wait's ctx alone bounds it
	reminder due
	settles  due
	expires  due // its retained outcome

	reminding  bool // a reminder is due or runs
	over       bool
	how        ways         // it ended
	outcome    *view        // the tally that retries get; nil unless retained
	unreturned int          // callbacks that are not back
	line       []*waiter[K] // callbacks in the order in which they have to be called
}

// foreseen is what the oracle knows of a waiter.
type foreseen[K comparable] struct {
	of    *entry[K]
	since time.Duration
}

// due is a moment, and when it was set. One that had passed when it was set falls due at the first sweep after.
type due struct{ at, set time.Duration }

const never = time.Duration(math.MaxInt64)

func (o *oracle[K]) now() time.Duration {
	if o.sweepsAt != nil {
		return *o.sweepsAt
	}
	return o.clock()
}

// dueIn is a moment from now.
func (o *oracle[K]) dueIn(d time.Duration) due { return o.dueAfter(o.now(), d) }

func (o *oracle[K]) dueAfter(since, d time.Duration) due {
	at := since + d
	if d > 0 && at < since {
		at = never
	} else if d < 0 && at > since {
		at = math.MinInt64
	}
	return due{at, o.now()}
}

// ripe tells whether a sweep at that time finds it. A moment that had passed already when it was set, and was set at
// the time of the sweep, may have come before or after the sweep. Then inclusive decides.
func (d due) ripe(now time.Duration, inclusive bool) bool {
	return d.at != never && d.at <= now && (d.set < d.at || d.set < now || inclusive)
}

// sweptAt is when the timer finds it.
func (d due) sweptAt() time.Duration { return max(d.at, d.set) }

func orNone(err error) error {
	if err == nil {
		return waitlist.ErrNoReason
	}
	return err
}

// refusal tells what both lists have to check first, after what needs no look at the list.
func (o *oracle[K]) refusal(r *waiter[K]) []error {
	if o.closed {
		return []error{waitlist.ErrClosed}
	}
	for _, s := range r.chosen.sessions {
		if cause, ended := o.causes[s]; ended {
			return []error{waitlist.ErrSessionEnded, cause}
		}
	}
	return nil
}

// waiters counts all waiters of all entries.
func (o *oracle[K]) waiters() (n int) {
	for _, e := range o.parked {
		n += len(e.waiters)
	}
	return n
}

func (o *oracle[K]) full() bool {
	st := o.stats()
	return o.capacity > 0 && st.Parked+st.Settling+st.Retained >= o.capacity
}

// timeoutOf is what a waiter asks for.
func (o *oracle[K]) timeoutOf(r *waiter[K]) time.Duration {
	if r.chosen.timeout != nil {
		return timeouts[r.chosen.timeout.time]
	}
	return o.timeout
}

// park parks an entry for its first waiter.
func (o *oracle[K]) park(r *waiter[K], rule *ruling) *entry[K] {
	e := &entry[K]{key: r.key, rule: rule, first: r, since: o.now()}
	e.deadline, e.reminder, e.settles = o.dueIn(o.timeoutOf(r)), due{at: never}, due{at: never}
	if r.kind == opWait && r.err > 0 && r.chosen.timeout == nil && !r.chosen.orJoin && r.chosen.retain == nil {
		e.byCtx, e.deadline = true, due{at: never}
	}
	if r.chosen.remind != nil {
		e.reminder = o.dueIn(timeouts[r.chosen.remind.time])
	}
	o.parked = append(o.parked, e)
	o.join(e, r)
	return e
}

// join lets one more wait for an entry.
func (o *oracle[K]) join(e *entry[K], r *waiter[K]) {
	r.of, r.since = e, o.now()
	e.waiters = append(e.waiters, r)
	o.books.Added++
}

func (o *oracle[K]) isParked(r *waiter[K]) bool {
	return r.of != nil && slices.Contains(r.of.waiters, r)
}

// ways is how an entry ends for its waiters.
type ways struct {
	end   waitlist.End
	value any
	match []error          // what its Err must match
	exact error            // what its Err must be, if not nil
	by    *waitlist.PeerID // whose answer ended it
	cause error            // Tally.Cause
}

func failed(err error) ways {
	return ways{end: waitlist.EndFailed, match: []error{err}, exact: err}
}

var (
	timedOut  = ways{end: waitlist.EndTimedOut, match: []error{waitlist.ErrTimeout}, exact: waitlist.ErrTimeout}
	givenBack = ways{end: waitlist.EndClosed, match: []error{waitlist.ErrClosed}, exact: waitlist.ErrClosed}
)

// end ends an entry for all of its waiters and returns how many they are. It is the only way out, but for leave.
func (o *oracle[K]) end(e *entry[K], how ways) (n int) {
	o.parked = slices.DeleteFunc(o.parked, func(p *entry[K]) bool { return p == e })
	n = len(e.waiters)
	e.over, e.how = true, how
	for _, r := range e.waiters {
		o.finish(r, how)
		if r.kind != opWait {
			e.line = append(e.line, r)
		}
	}
	e.waiters = nil
	if retain := e.first.chosen.retain; retain != nil && (how.end == waitlist.EndReached || how.end == waitlist.EndCompleted) {
		final := o.view(e)
		e.outcome, e.expires = &final, o.dueIn(timeouts[retain.time])
	}
	if e.first.chosen.settled != nil {
		e.settles = o.dueAfter(e.since, timeouts[e.first.chosen.settled.time])
		o.settling = append(o.settling, e)
		o.settleIfAnswered(e)
	} else {
		o.retain(e)
	}
	return n
}

// leave ends the wait of one waiter. Without Retain, the last one ends the entry.
func (o *oracle[K]) leave(r *waiter[K], how ways) {
	e := r.of
	if len(e.waiters) == 1 && e.first.chosen.retain == nil {
		o.end(e, how)
		return
	}
	e.waiters = slices.DeleteFunc(e.waiters, func(w *waiter[K]) bool { return w == r })
	o.finish(r, how)
	if e.byCtx && r == e.first {
		e.byCtx, e.deadline = false, o.dueIn(o.timeout)
	}
}

// finish enters in the books that a waiter's wait is over.
func (o *oracle[K]) finish(r *waiter[K], how ways) {
	x := &ending{ways: how, since: r.since, waited: o.now() - r.since, view: o.view(r.of)}
	o.ended[r] = x
	switch {
	case r.kind != opWait:
		o.running++
		r.of.unreturned++
	case o.onEnd:
		o.running++
		o.untold = append(o.untold, x)
	}
	*counter(&o.books, how.end)++
}

// endAll ends what the test admits and returns how many waited.
func (o *oracle[K]) endAll(how ways, test func(e *entry[K]) bool) (n int) {
	for _, e := range slices.Clone(o.parked) {
		if test(e) {
			n += o.end(e, how)
		}
	}
	return n
}

func anyOf[K comparable](*entry[K]) bool { return true }

// giveBack ends everything, also what settles.
func (o *oracle[K]) giveBack() (n int) {
	o.rejectNew()
	o.shut = true
	n = o.endAll(givenBack, anyOf)
	for _, e := range slices.Clone(o.settling) {
		o.settleIfAnswered(e)
	}
	return n
}

func (o *oracle[K]) endSession(s *waitlist.Session, cause error) (n int) {
	if o.causes[s] != nil {
		return 0
	}
	o.causes[s] = orNone(cause)
	how := ways{end: waitlist.EndSession, match: []error{waitlist.ErrSessionEnded, o.causes[s]}}
	for _, e := range slices.Clone(o.parked) {
		// The order is the list's choice. It shows only in Tally.End, which the last to leave sees.
		for _, r := range slices.Backward(slices.Clone(e.waiters)) {
			if slices.Contains(r.chosen.sessions, s) {
				o.leave(r, how)
				n++
			}
		}
	}
	return n
}

// held is what a session holds.
func (o *oracle[K]) held(s *waitlist.Session) (n int) {
	for _, e := range o.parked {
		for _, r := range e.waiters {
			if slices.Contains(r.chosen.sessions, s) {
				n++
			}
		}
	}
	return n
}

func (o *oracle[K]) stats() waitlist.Stats {
	st := o.books
	st.Parked, st.Running, st.Settling = o.waiters(), o.running, len(o.settling)
	st.Retained = o.abandoned() + len(o.retained)
	//lint:ignore SA1019 the deprecated names must keep working
	st.DuplicateAcks, st.ForeignAcks, st.LateAcks = st.AcksDuplicate, st.AcksNotMember, st.AcksUnknown
	return st
}

// invalidOption tells whether a call has an option that it cannot have, also if a later one of its kind is sound.
func invalidOption[K comparable](r *waiter[K], marks bool) bool {
	return slices.ContainsFunc(r.with, func(o op) bool {
		switch {
		case o.kind == withSession:
			return false
		case r.kind == opJoin:
			return true
		case o.kind == withOrJoin:
			return marks || r.kind != opWait
		case o.kind == withRetain:
			return marks || timeouts[o.time] <= 0
		case o.kind == withSettled && marks:
			return true
		case o.kind == withSettled || o.kind == withRemind:
			return o.err > 0 || timeouts[o.time] <= 0
		}
		return false
	})
}
