package oracle

import (
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// model performs each operation on the oracle and then on the real list. It compares the two after the call, and at the
// start of each callback. Where the order of callbacks is unspecified, it accepts the list's.
type model[K comparable] struct {
	driver[K]
	oracle[K]
	predictSpecific func(o op, r *request[K]) (scalars, comparison[K]) // operations specific to the kind of list
	skips           func(o op) bool                                    // operations that cannot be predicted
	compareSpecific func() error                                       // state specific to the kind of list

	failure      error         // the first
	steps        int           // calls so far
	frames       []*frame[K]   // of the calls in flight, the innermost last
	ticking      int           // of these, how many move the clock
	waits        int           // and how many are Waits
	rejections   map[error]int // by reason
	kept         []keptTally
	panics       []pendingPanic[K]
	afterOnPanic []func() // for each running OnPanic, what to record when it returns
	pending      func()   // what to record once the next panic has been reported
}

// maxSteps bounds the recursion of callbacks that add entries.
const maxSteps = 400

// frame is one call in flight.
type frame[K comparable] struct {
	firstPanic any        // the panic that must propagate from it
	exits      bool       // something in it has called Goexit
	unhashable bool       // it must panic on an unhashable key
	aborted    int        // by a Shutdown whose context ended
	lastOnEnd  *onEndCall // the latest OnEnd call, until it is matched with a request
}

// onEndCall is one call of OnEnd.
type onEndCall struct {
	waitlist.Ended
	returned bool
}

// pendingPanic is a panic for which OnPanic is due.
type pendingPanic[K comparable] struct {
	value       any
	request     *request[K] // nil: not known
	afterReport func()      // or nil
}

// keptTally is a tally with its content when first seen, which must never change.
type keptTally struct {
	tally waitlist.Tally
	view  tallyView
}

func (m *model[K]) fail(err error) {
	if m.failure == nil && err != nil {
		m.failure = err
	}
}

func (m *model[K]) failf(format string, args ...any) { m.fail(fmt.Errorf(format, args...)) }

// frame returns the innermost call in flight.
func (m *model[K]) frame() *frame[K] { return m.frames[len(m.frames)-1] }

// exact reports whether the timer sweeps at each deadline.
func (m *model[K]) exact() bool { return m.setup.clock == sweptByTimer }

// catchUp replays the timer's sweeps on the oracle. It cannot wait for callbacks to reveal them, because a Wait that
// times out is seen only when it returns.
func (m *model[K]) catchUp() {
	if m.ticking > 0 && m.exact() {
		m.oracle.catchUp()
	}
}

// inferSweep sweeps the oracle after a callback that only a sweep can explain.
func (m *model[K]) inferSweep() {
	if m.ticking > 0 {
		m.sweep(m.now(), true)
	}
}

// run performs a plan, closes the list, and returns the first difference.
func (m *model[K]) run(p plan) error {
	defer m.stopCallers()
	m.calm = p.calm()
	for i, o := range p.ops {
		if m.step(o); m.failure != nil {
			return fmt.Errorf("operation %d: %s: %w", i, kindNames[o.kind], m.failure)
		}
	}
	for m.step(op{kind: opClose}); len(m.runs) > 0 && m.failure == nil; {
		m.step(op{kind: opRun})
	}
	m.compareState()
	select {
	case <-m.list.Done():
	default:
		m.failf("closed, with nothing parked and no callback running, but not done")
	}
	if armed := m.driver.clock.Armed(); armed > 0 {
		m.failf("%d timers are armed after the end", armed)
	}
	if name := m.list.Name(); name != "proof" {
		m.failf("the list is called %q", name)
	}
	for _, s := range m.kept {
		if err := s.view.differs(s.tally); err != nil {
			m.failf("has changed: %w", err)
		}
	}
	return m.failure
}

// step makes one call, maybe inside another, and compares.
func (m *model[K]) step(o op) {
	if o.kind == opAdd && o.n > 1 {
		for i := range o.n {
			one := o
			one.n, one.key = 1, (o.key+i)%len(keys)
			m.step(one)
		}
		return
	}
	if m.failure != nil || m.steps >= maxSteps && len(m.frames) > 0 {
		return
	}
	m.flushOnEnd()
	m.catchUp()
	if o.kind == opTick && m.sweepIsInvisible() || o.kind == opRun && m.inOnEnd() || m.skips != nil && m.skips(o) {
		return
	}
	m.steps++
	f := &frame[K]{}
	m.frames = append(m.frames, f)
	r := m.newRequest(o)
	want, compare := m.predict(o, r, f)
	m.countInFlight(o.kind, 1)
	got := m.call(o, r)
	m.countInFlight(o.kind, -1)
	m.flushOnEnd()
	m.frames = m.frames[:len(m.frames)-1]
	mismatch := error(nil)
	if compare != nil {
		mismatch = compare(got)
	} else {
		mismatch = got.differs(want)
	}
	m.compareReturn(o, f, got, mismatch)
	m.check()
}

// sweepIsInvisible reports whether a sweep could now change the list without running a callback.
func (m *model[K]) sweepIsInvisible() bool {
	if m.exact() || m.setup.clock == sweptByOwner {
		return false
	}
	for _, e := range m.oracle.settling {
		if e.unreturned > 0 {
			return true
		}
	}
	return m.waits > 0
}

// inOnEnd reports whether OnEnd is running. An executor that ran its queue now would overtake that request's callback.
func (m *model[K]) inOnEnd() bool {
	return slices.ContainsFunc(m.frames, func(f *frame[K]) bool { return f.lastOnEnd != nil && !f.lastOnEnd.returned })
}

// countInFlight counts the ticks and Waits in flight.
func (m *model[K]) countInFlight(k kind, n int) {
	switch k {
	case opTick:
		m.ticking += n
	case opWait:
		m.waits += n
	}
}

// compareReturn compares how a call was left: by a return, a panic or an exit.
func (m *model[K]) compareReturn(o op, f *frame[K], got result[K], mismatch error) {
	switch _, runtimeError := got.panicked.(runtime.Error); {
	case f.unhashable && runtimeError:
	case f.unhashable || got.panicked != f.firstPanic:
		m.failf("%s: panic %v, want %v", kindNames[o.kind], got.panicked, f.firstPanic)
	case got.panicked != nil:
	case got.exited != f.exits:
		m.failf("%s: exit %v, want %v", kindNames[o.kind], got.exited, f.exits)
	case !got.exited && mismatch != nil:
		m.failf("%s: %w", kindNames[o.kind], mismatch)
	}
}

// compareEvery is the number of steps between state comparisons in a calm plan. Results and callbacks are always compared.
const compareEvery = 8

// check verifies that no callback is overdue, and compares the state.
func (m *model[K]) check() {
	if m.failure != nil {
		return
	}
	m.catchUp()
	if len(m.frames) == 0 && m.executor != queued {
		m.fail(m.missingCallbacks())
	}
	if !m.calm || m.steps%compareEvery == 0 {
		m.compareState()
	}
}

// compareState compares counters, sessions, timers and the rest of the list's visible state.
func (m *model[K]) compareState() {
	stats := m.stats()
	over := m.closed && stats.Parked == 0 && stats.Settling == 0 && stats.Retained == 0 && stats.Running == 0
	got := m.list.Stats()
	if got != stats {
		m.failf("Stats:\n%+v, want\n%+v", got, stats)
	}
	for end, n := range got.Ends() {
		if want := *counter(&stats, end); n != want {
			m.failf("Ends: %v is %d, want %d", end, n, want)
		}
	}
	if n := m.list.Len(); n != stats.Parked {
		m.failf("Len is %d, want %d", n, stats.Parked)
	}
	select {
	case <-m.list.Done():
		if !over {
			m.failf("done too early: %+v, closed: %v", stats, m.closed)
		}
	default:
		if over && len(m.frames) == 0 {
			m.failf("not done")
		}
	}
	m.fail(m.compareSessions())
	if m.compareSpecific != nil {
		m.fail(m.compareSpecific())
	}
	m.fail(checkInvariants(m.list))
	kit.PoisonFreeMemory(m.list)
	if armed := m.driver.clock.Armed(); armed > 1 || armed == 1 && m.setup.clock == sweptByOwner {
		m.failf("%d timers are armed", armed)
	}
}

func (m *model[K]) compareSessions() (err error) {
	for i := range m.sessions {
		s := m.sessions[i].Load()
		if n := s.Len(); n != m.sessionLen(s) {
			return fmt.Errorf("session %d holds %d, want %d", i, n, m.sessionLen(s))
		}
		err = errors.Join(err, checkInvariants(s))
	}
	return err
}

// missingCallbacks returns an error if a callback is due but has not run.
func (m *model[K]) missingCallbacks() error {
	switch {
	case len(m.ended) > 0:
		return fmt.Errorf("%d were ended, but their callbacks were not called", len(m.ended))
	case len(m.settledDue) > 0:
		return fmt.Errorf("%d have settled, but their OnSettled callbacks were not called", len(m.settledDue))
	case len(m.remindDue) > 0:
		return fmt.Errorf("%d reminders were due, but not called", len(m.remindDue))
	case len(m.onEndDue) > 0:
		return fmt.Errorf("OnEnd was not called for %d ends of Waits", len(m.onEndDue))
	}
	return nil
}

// keepTally keeps a tally, to check later that it has not changed.
func (m *model[K]) keepTally(t waitlist.Tally) {
	if len(m.kept) < 30 {
		m.kept = append(m.kept, keptTally{t, viewOf(t)})
	}
}
