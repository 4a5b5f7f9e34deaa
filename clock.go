package waitlist

import (
	"cmp"
	"container/heap"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// Clock gives a list the time and runs its timer. The default is [SystemClock], and [FakeClock] is
// for tests.
//
// A list calls its clock from any goroutine, and while it holds one of its own locks. The methods
// of a Clock and of its Timers must therefore be safe for concurrent use. They must not block, call
// the list or end a [Session], which would deadlock. The methods must not call a timer's function f
// themselves, and f must not run under a lock that the methods need.
//
// If Now goes backward, the list treats time as stopped until Now has caught up. If Now moves in
// steps, an entry may expire one step early or late, so add a step to each timeout. Entries that
// are added more than 292 years after the list's first reading of the clock do not expire.
//
// Under testing/synctest, create the list inside the bubble and use it only there.
type Clock interface {
	// Now returns the current time.
	Now() time.Time

	// AfterFunc arranges for one call of f, on any goroutine, no sooner than d from now.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a pending call that [Clock].AfterFunc has arranged. A Timer behaves like the result of
// [time.AfterFunc].
type Timer interface {
	// Stop cancels the call, and reports whether the call was still pending. If Stop reports false,
	// f must have been called or be called later. Otherwise the list's Done channel is never
	// closed.
	Stop() bool

	// Reset acts like Stop, and then arranges a new call for d from now.
	Reset(d time.Duration) bool
}

// SystemClock returns the clock of package time. If the system's time is changed, the times that a
// list reports, such as [Parked].Since, do not follow the change.
func SystemClock() Clock { return systemClock{} }

// systemClock is package time. The zero value is the only one.
type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }

// sourceOf adapts a Clock for package timer, where nil is the system clock.
func sourceOf(c Clock) timer.Source {
	switch c := c.(type) {
	case nil, systemClock:
		return nil
	case *FakeClock:
		return fakeSource{clockSource{c}, c}
	default:
		return clockSource{c}
	}
}

type clockSource struct{ Clock }

func (c clockSource) AfterFunc(d time.Duration, f func()) timer.Alarm { return c.Clock.AfterFunc(d, f) }

// fakeSource implements [timer.Fake].
type fakeSource struct {
	clockSource
	clock *FakeClock
}

// SetAlarm reads the time and arms the timer in one step. With Now followed by Reset, a concurrent
// Advance could move the clock between the two calls, and would then finish without the timer.
func (s fakeSource) SetAlarm(alarm timer.Alarm, at time.Time, f func()) timer.Alarm {
	c := s.clock
	t, exists := alarm.(*fakeTimer)
	if !exists {
		t = &fakeTimer{clock: c, f: f}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disarmLocked(t)
	c.armLocked(t, at.Sub(c.now))
	return t
}

// FakeClock is a [Clock] whose time changes only through [FakeClock.Advance]. A test can use a
// FakeClock to run through an hour of timeouts without waiting.
//
// On a FakeClock, entries expire in order of deadline. In the callback of a timeout, Now returns
// the entry's deadline, and Advance waits for the callback to return. Once a test has seen a
// request, for example in Len or on a connection, one Advance past its deadline ends that request,
// whichever goroutine added it. These guarantees do not hold if the list has an [Options].Executor,
// SweepInterval or ManualSweep. Set Options.Clock to the FakeClock itself: through a wrapper,
// Advance can miss a request whose Add is still running on another goroutine.
//
// If the test has not yet seen a request, Advance can pass its deadline while Add is still running.
// That request may then expire out of order or only in the next Advance, and Now in its callback
// can be later than its deadline.
//
// Advance does not wait for other goroutines, such as one that is running the callback of an ack.
// If a test has other goroutines or an Executor, run it in a testing/synctest bubble, as the
// [guide to testing] shows.
//
// To make a seeded simulation repeat exactly, also set [Options].Shards to 1. A [WaitingList]
// spreads its keys over its shards by a random hash. With several shards, requests that end
// together, as by one deadline, PeerDown or FailAll, therefore end in a different order in each
// run.
//
// Contexts do not follow a FakeClock. If a Wait takes its deadline from a context, the list ends it
// only a further [Options].Timeout after that deadline. Start the clock at time.Now() for such a
// Wait, because on a clock that starts in 1970 the deadline is decades away.
//
// A Wait or Shutdown that needs the clock to move blocks until another goroutine calls Advance. Do
// not call such a Wait or Shutdown from a callback that Advance runs.
//
// A FakeClock is safe for concurrent use, and must not be copied. The zero value is a clock set to
// the zero time.
//
// [guide to testing]: https://github.com/waitlist-go/waitlist/blob/main/docs/testing.md
type FakeClock struct {
	mu sync.Mutex // never held while a timer's function runs or WaitArmed blocks

	// Guarded by mu.
	now     time.Time
	target  time.Time // where now is heading; Invariant: equal to now unless moving
	moving  bool      // an Advance is in progress; it alone changes now
	armings uint64    // counts armLocked calls, to break ties

	// waiting holds the armed timers. Guarded by mu.
	//
	// Invariant: none is due before now.
	waiting timerHeap

	// armedWaits maps the channel of each blocked WaitArmed to the number of timers that it
	// waits for. Guarded by mu.
	//
	// Invariant: each number exceeds len(waiting), and each channel is open.
	armedWaits map[chan struct{}]int
}

// endOfTime is the last second that time.Time can represent. The clock can reach it, but
// timers due then or later never fire. Otherwise a timer that rearms itself would keep
// Advance running forever.
var endOfTime = time.Unix(math.MaxInt64-secondsToEpoch, 0)

const secondsToEpoch = 62_135_596_800 // from the zero time to the Unix epoch

// NewFakeClock returns a clock set to start.
func NewFakeClock(start time.Time) *FakeClock {
	return &FakeClock{now: start, target: start}
}

// Now returns the current time. While a timer's function runs, Now returns the time at which that
// timer was due.
func (c *FakeClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// AfterFunc arranges for [FakeClock.Advance] to call f once the clock has moved by d. If d <= 0
// and an Advance is in progress, as in a timer's function, that Advance calls f. If d <= 0 and none
// is in progress, the next Advance calls f, even Advance(0).
func (c *FakeClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &fakeTimer{clock: c, f: f}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.armLocked(t, d)
	return t
}

// Advance moves the clock forward by d, and runs the function of every timer that becomes due. The
// functions run on the caller's goroutine, in order of due time. Timers that are due at the same
// time run in the order in which they were armed. Advance panics if d is negative.
//
// If another Advance is in progress, Advance adds d to the target of that call and returns
// immediately.
//
// If a timer's function panics or exits its goroutine, as t.FailNow does, the clock still reaches
// its target. Then the first panic propagates, or the goroutine exits.
//
// The clock stops at the last second that [time.Time] can represent.
func (c *FakeClock) Advance(d time.Duration) {
	if d < 0 {
		panic("waitlist: FakeClock.Advance: negative duration " + d.String())
	}
	if c.move(d) {
		c.run()
	}
}

// Armed returns the number of pending timers. A list has at most one timer, which may stay pending
// for a while after the list becomes empty.
func (c *FakeClock) Armed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting)
}

// Next returns the time until the earliest timer is due. It reports false if no pending timer will
// ever be due.
func (c *FakeClock) Next() (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		return 0, false
	}
	first := c.waiting[0]
	if !first.fires() {
		return 0, false
	}
	return first.due.Sub(c.now), true
}

// WaitArmed blocks until [FakeClock.Armed] is at least n. If ctx ends first, WaitArmed returns the
// error of ctx. In a synctest bubble, WaitArmed is durably blocking.
//
// Use WaitArmed for timers that your own code arms with AfterFunc. It cannot tell whether a request
// has been parked, because a list's timer can still be pending from an earlier request.
func (c *FakeClock) WaitArmed(ctx context.Context, n int) error {
	ready := c.whenArmed(n)
	if ready == nil {
		return nil
	}
	select {
	case <-ready:
		return nil
	case <-ctx.Done():
	}
	if c.giveUp(ready) {
		return ctx.Err()
	}
	return nil // n timers were armed when ctx ended
}

// whenArmed returns nil if n timers are armed. Otherwise it returns a channel that is
// closed once they are, unless giveUp is called first.
func (c *FakeClock) whenArmed(n int) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n <= len(c.waiting) {
		return nil
	}
	if c.armedWaits == nil {
		c.armedWaits = make(map[chan struct{}]int)
	}
	ready := make(chan struct{})
	c.armedWaits[ready] = n
	return ready
}

// giveUp unregisters a WaitArmed. It returns false if ready is already closed.
func (c *FakeClock) giveUp(ready chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, blocks := c.armedWaits[ready]
	delete(c.armedWaits, ready)
	return blocks
}

// wakeArmedWaitsLocked wakes each WaitArmed for which enough timers are armed.
func (c *FakeClock) wakeArmedWaitsLocked() {
	for ready, n := range c.armedWaits {
		if n <= len(c.waiting) {
			delete(c.armedWaits, ready)
			close(ready)
		}
	}
}

// move adds d to the target. It reports whether the caller must run the clock, which it
// must unless another Advance is in progress.
func (c *FakeClock) move(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.target = addUpToEnd(c.target, d)
	if c.moving {
		return false
	}
	c.moving = true
	return true
}

// run fires the timers that are due by the target, all of them even if some panic or exit.
func (c *FakeClock) run() {
	arrived := false
	guard.Finish(func() {
		for !arrived {
			if t := c.takeNext(); t != nil {
				t.f()
			} else {
				arrived = true
			}
		}
	}, nil)
}

// takeNext moves the clock to the next timer due by the target, disarms it and returns it.
// If there is none, it moves the clock to the target, ends the Advance and returns nil. This
// is atomic, so a concurrent AfterFunc or Advance is either seen here or starts afresh.
func (c *FakeClock) takeNext() *fakeTimer {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) > 0 {
		t := c.waiting[0]
		if !t.due.After(c.target) && t.fires() {
			c.disarmLocked(t)
			c.now = t.due
			return t
		}
	}
	c.now = c.target
	c.moving = false
	return nil
}

// armLocked makes t, which is not armed, due d from now.
func (c *FakeClock) armLocked(t *fakeTimer, d time.Duration) {
	c.armings++
	t.due, t.order, t.armed = addUpToEnd(c.now, max(d, 0)), c.armings, true
	heap.Push(&c.waiting, t)
	c.wakeArmedWaitsLocked()
}

// disarmLocked disarms t and reports whether it was armed.
func (c *FakeClock) disarmLocked(t *fakeTimer) bool {
	if !t.armed {
		return false
	}
	heap.Remove(&c.waiting, int(t.index))
	t.armed = false
	return true
}

// addUpToEnd returns t+d, or the end of time if that would be later.
func addUpToEnd(t time.Time, d time.Duration) time.Time {
	if sum := t.Add(d); sum.Before(endOfTime) {
		return sum
	}
	return endOfTime.In(t.Location())
}

// fakeTimer is a [Timer] of a [FakeClock].
type fakeTimer struct {
	clock *FakeClock
	f     func()

	// Guarded by clock.mu. due and order do not change while the timer is armed.
	due   time.Time
	order uint64 // unique among the armed timers
	index int32  // in clock.waiting, if armed
	armed bool   // Invariant: true if and only if it is in clock.waiting
}

// timerHeap implements [heap.Interface], with the timer that fires first at index 0. Thousands of
// lists may share a clock, and each has a timer.
type timerHeap []*fakeTimer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	return cmp.Or(h[i].due.Compare(h[j].due), cmp.Compare(h[i].order, h[j].order)) < 0
}

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = int32(i), int32(j)
}

func (h *timerHeap) Push(timer any) {
	t := timer.(*fakeTimer)
	t.index = int32(len(*h))
	*h = append(*h, t)
}

func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return t
}

// fires reports whether the armed timer can ever fire; see endOfTime.
func (t *fakeTimer) fires() bool { return t.due.Before(endOfTime) }

func (t *fakeTimer) Stop() bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	return t.clock.disarmLocked(t)
}

func (t *fakeTimer) Reset(d time.Duration) bool {
	t.clock.mu.Lock()
	defer t.clock.mu.Unlock()
	waited := t.clock.disarmLocked(t)
	t.clock.armLocked(t, d)
	return waited
}
