package oracle

import (
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// model performs on an oracle what a world performs on its list, one call at a time. It compares the two after each
// call, and in each function that the list calls. The order in which a call runs its callbacks is the list's choice;
// the oracle follows.
type model[K comparable] struct {
	world[K]
	oracle[K]
	foresee     func(o op, r *waiter[K]) (numbers, comparison[K]) // what only this kind of list has
	skips       func(o op) bool                                   // what cannot be foreseen
	compareMore func() error                                      // what only this kind of list shows

	failure  error         // the first
	steps    int           // calls so far
	frames   []*frame[K]   // of the calls under way, the innermost last
	ticking  int           // of these, how many move the clock
	waits    int           // and how many are Waits
	refusals map[error]int // how many were refused for which reason
	shown    []shown       // tallies from earlier
	panics   []panicked[K]
	told     []func() // what OnPanic is being told of is over when it returns
	pending  func()   // what is over when the next panic has been reported
}

// maxSteps bounds what callbacks that add entries with callbacks that add entries can do.
const maxSteps = 400

// frame is one call under way.
type frame[K comparable] struct {
	first      any      // the panic that has to go on after it
	exits      bool     // something in it has called Goexit
	unhashable bool     // a run-time panic has to come out of it
	gaveBack   int      // what it ended as a Shutdown without patience
	told       *telling // what OnEnd was told last, if not known yet of whom
}

// telling is one call of OnEnd.
type telling struct {
	waitlist.Ended
	back bool
}

// panicked is a panic of which OnPanic has to be told.
type panicked[K comparable] struct {
	value any
	of    *waiter[K] // nil: not known
	over  func()     // or nil
}

// shown is a tally that was seen, and must not change any more.
type shown struct {
	tally waitlist.Tally
	view  view
}

func (m *model[K]) fail(err error) {
	if m.failure == nil && err != nil {
		m.failure = err
	}
}

func (m *model[K]) failf(format string, args ...any) { m.fail(fmt.Errorf(format, args...)) }

// frame returns the innermost call under way.
func (m *model[K]) frame() *frame[K] { return m.frames[len(m.frames)-1] }

// exact tells whether the timer sweeps at each deadline.
func (m *model[K]) exact() bool { return m.setup.clock == sweptByTimer }

// catchUp makes the oracle sweep as the timer has. The model cannot wait to be told, because a Wait that the timer has
// claimed is seen only when it returns.
func (m *model[K]) catchUp() {
	if m.ticking > 0 && m.exact() {
		m.oracle.catchUp()
	}
}

// surprised makes the oracle sweep when something has come that only a sweep can explain.
func (m *model[K]) surprised() {
	if m.ticking > 0 {
		m.sweep(m.now(), true)
	}
}

// run does all of a plan, closes the list, and returns what went wrong first.
func (m *model[K]) run(p plan) error {
	defer m.dismiss()
	m.calm = p.calm()
	for i, o := range p.ops {
		if m.step(o); m.failure != nil {
			return fmt.Errorf("operation %d: %s: %w", i, kindNames[o.kind], m.failure)
		}
	}
	for m.step(op{kind: opClose}); len(m.runs) > 0 && m.failure == nil; {
		m.step(op{kind: opRun})
	}
	m.look()
	select {
	case <-m.list.Done():
	default:
		m.failf("closed, with nothing parked and no callback under way, but not done")
	}
	if armed := m.world.clock.Armed(); armed > 0 {
		m.failf("%d timers are armed after the end", armed)
	}
	if name := m.list.Name(); name != "proof" {
		m.failf("the list is called %q", name)
	}
	for _, s := range m.shown {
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
	m.nothingTold()
	m.catchUp()
	if o.kind == opTick && m.hidden() || o.kind == opRun && m.telling() || m.skips != nil && m.skips(o) {
		return
	}
	m.steps++
	f := &frame[K]{}
	m.frames = append(m.frames, f)
	r := m.newWaiter(o)
	want, compare := m.expect(o, r, f)
	m.under(o.kind, 1)
	got := m.call(o, r)
	m.under(o.kind, -1)
	m.nothingTold()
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

// hidden tells whether a sweep could do something now of which nobody is told.
func (m *model[K]) hidden() bool {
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

// telling tells whether OnEnd is under way. An executor that went on with its queue there would keep no order: the
// callback of this end has not begun.
func (m *model[K]) telling() bool {
	return slices.ContainsFunc(m.frames, func(f *frame[K]) bool { return f.told != nil && !f.told.back })
}

// under keeps count of the calls under way that matter to others.
func (m *model[K]) under(k kind, n int) {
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
	case f.unhashable || got.panicked != f.first:
		m.failf("%s: panic %v, want %v", kindNames[o.kind], got.panicked, f.first)
	case got.panicked != nil:
	case got.exited != f.exits:
		m.failf("%s: exit %v, want %v", kindNames[o.kind], got.exited, f.exits)
	case !got.exited && mismatch != nil:
		m.failf("%s: %w", kindNames[o.kind], mismatch)
	}
}

// lookEvery is how many steps of a calm plan pass between two looks at all that a list shows. What calls return and
// callbacks are told is compared each time.
const lookEvery = 8

// check compares all that can be asked at any time.
func (m *model[K]) check() {
	if m.failure != nil {
		return
	}
	m.catchUp()
	if len(m.frames) == 0 && m.executor != queued {
		m.fail(m.owed())
	}
	if !m.calm || m.steps%lookEvery == 0 {
		m.look()
	}
}

// look compares books, sessions and the rest of what a list shows.
func (m *model[K]) look() {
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
	if m.compareMore != nil {
		m.fail(m.compareMore())
	}
	m.fail(inspect(m.list))
	spoil(m.list)
	if armed := m.world.clock.Armed(); armed > 1 || armed == 1 && m.setup.clock == sweptByOwner {
		m.failf("%d timers are armed", armed)
	}
}

func (m *model[K]) compareSessions() (err error) {
	for i := range m.sessions {
		s := m.sessions[i].Load()
		if n := s.Len(); n != m.held(s) {
			return fmt.Errorf("session %d holds %d, want %d", i, n, m.held(s))
		}
		err = errors.Join(err, inspect(s))
	}
	return err
}

// owed tells what should have been called by now.
func (m *model[K]) owed() error {
	switch {
	case len(m.ended) > 0:
		return fmt.Errorf("%d were ended, but their callbacks were not called", len(m.ended))
	case len(m.settled) > 0:
		return fmt.Errorf("%d have settled, but their functions were not called", len(m.settled))
	case len(m.remind) > 0:
		return fmt.Errorf("%d reminders were due, but not called", len(m.remind))
	case len(m.untold) > 0:
		return fmt.Errorf("OnEnd was not told of %d ends of Waits", len(m.untold))
	}
	return nil
}

// show remembers a tally.
func (m *model[K]) show(t waitlist.Tally) {
	if len(m.shown) < 30 {
		m.shown = append(m.shown, shown{t, viewOf(t)})
	}
}
