package waitlist

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// Clock gives a list the time and runs its timer. A list uses the
// system clock unless [Options] names another one. [FakeClock] is a Clock for tests.
//
// A list calls its clock from any goroutine, and while it holds a lock of its own. A
// Clock therefore must follow these rules:
//
//   - All methods of a Clock and of its Timers are safe for concurrent use and do
//     not block.
//   - None of them calls the list.
//   - A call that arms, stops or resets a timer never calls f before it returns.
//   - The Clock holds no lock that those methods need while f runs, because f calls
//     them.
//
// If Now goes back, the list treats time as stopped until Now has caught up. So after
// one reading that was far ahead, what was due by that reading expires, and nothing else does
// until then. If Now moves in steps, an entry may expire one step late. Entries added more than
// 292 years after a list's first reading do not expire.
//
// A list on the system clock works in a bubble of testing/synctest, if the list is
// made inside the bubble and used only there. The bubble has its own time, and a
// timer belongs to the bubble in which it was made. A list that is used both inside and outside
// a bubble may never expire an entry, or the runtime panics. The same holds for any
// other Clock that is built on package time. A list on a [FakeClock] needs no bubble.
type Clock interface {
	// Now returns the current time. A list compares two readings by their monotonic
	// parts if both have one.
	Now() time.Time

	// AfterFunc arranges for one call of f, d from now or as soon as possible after
	// that. With d <= 0 the call comes as soon as possible. AfterFunc may run f on any
	// goroutine, but never before it returns.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is one call that [Clock].AfterFunc has arranged. It behaves like the
// [time.Timer] that [time.AfterFunc] returns; that type is a Timer.
type Timer interface {
	// Stop cancels the arranged call and reports whether there was one. After false
	// the call was canceled before, or f has been started. Stop does not wait for f
	// to return. [WaitingList.Done] does: if Stop reports false and f is never called,
	// Done is never closed.
	Stop() bool

	// Reset cancels the arranged call, if there is one, and arranges for one d from
	// now. It reports what Stop would have reported. After false the new call of f may
	// run at the same time as an earlier one.
	Reset(d time.Duration) bool
}

// SystemClock returns the clock that a list uses by default: [time.Now] and
// [time.AfterFunc]. A Clock of your own can embed it and change one method. All values
// that SystemClock returns are equal.
//
// If the system's time is set while a list exists, the times that the list reports, such as
// [Parked].Since, do not follow. [time.Since] is still correct for them.
func SystemClock() Clock { return systemClock{} }

// systemClock is package time. The zero value is the only one.
type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }

// sourceOf adapts a Clock for package timer, where nil is the system clock.
func sourceOf(c Clock) timer.Source {
	if _, system := c.(systemClock); system || c == nil {
		return nil
	}
	return clockSource{c}
}

type clockSource struct{ Clock }

func (c clockSource) AfterFunc(d time.Duration, f func()) timer.Alarm { return c.Clock.AfterFunc(d, f) }

// FakeClock is a [Clock] for tests. Its time changes only through [FakeClock.Advance], so
// a test of an hour of timeouts takes no time.
//
//	clock := waitlist.NewFakeClock(time.Unix(0, 0))
//	list := waitlist.New[string](waitlist.Options{Timeout: time.Minute, Clock: clock})
//	// Add ...
//	clock.Advance(time.Minute) // the requests that were still parked have timed out
//
// Entries expire in deadline order, with ties in no particular order. Deadlines are exact:
// in a callback that reports a timeout, Now returns the entry's deadline, and Advance waits
// for the callback to return. None of this holds with an [Options].Executor, with manual
// sweeps, or if [Options].SweepInterval spaces the sweeps out.
//
// Contexts do not follow a FakeClock. A [WaitingList.Wait] or [WaitingList.Shutdown] that
// waits for a deadline on this clock blocks until another goroutine calls Advance. Do not
// call them from a function that Advance runs, such as a callback of a list without an
// Executor: the clock cannot move until that function returns. The call would block forever,
// unless its ctx ends or something else ends the entry. Start a goroutine for it.
//
// A FakeClock and its timers are safe for concurrent use, including from timer functions.
// The zero value is a clock set to the zero time. A FakeClock must not be copied.
type FakeClock struct {
	mu sync.Mutex // never held while a timer's function runs or WaitArmed blocks

	// Guarded by mu.
	now     time.Time
	target  time.Time // where now is heading; Invariant: equal to now unless moving
	moving  bool      // an Advance is in progress; it alone changes now
	armings uint64    // counts armLocked calls, to break ties

	// waiting holds the armed timers, the earliest last. Guarded by mu. A sorted slice will
	// do instead of a heap, because a list has at most one timer.
	//
	// Invariant: strictly sorted by fakeTimer.compare, none due before now.
	waiting []*fakeTimer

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

// Now returns the clock's current time. While a timer function runs, that is the time at
// which the timer was due.
func (c *FakeClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// AfterFunc arranges for [FakeClock.Advance] to call f once the clock has moved by d. If
// d <= 0, the Advance in progress calls f, or else the next one, even Advance(0). AfterFunc
// itself never calls f.
func (c *FakeClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &fakeTimer{clock: c, f: f}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.armLocked(t, d)
	return t
}

// Advance moves the clock forward by d and fires every timer that falls due, including
// those armed along the way. Timer functions run one at a time on the caller's goroutine,
// ordered by due time and then by when they were armed. Advance returns when all of them
// have returned and the clock has reached its target. It panics if d is negative.
//
// If another Advance is in progress, on this goroutine or another, Advance adds d to that
// call's target and returns immediately.
//
// A timer function may call anything, but must not wait for a later time on this clock; see
// [FakeClock]. If it panics or calls [runtime.Goexit], as t.FailNow does, the clock first
// fires the remaining timers and reaches its target. Then the panic propagates with its
// original value, or the goroutine exits. Only the first of several panics propagates. After
// both a panic and a Goexit, in either order, the panic propagates, and the goroutine exits
// even if it is recovered.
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

// Armed returns the number of timers that are armed and have neither been stopped nor
// fired. A list arms one timer at most. The timer of a list that has become empty may
// still be armed; it then fires once more at most.
func (c *FakeClock) Armed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting)
}

// Next returns the time from Now until the earliest timer is due, so advancing by it fires
// that timer. It returns 0 if a timer is already due, and false if none ever will be.
func (c *FakeClock) Next() (time.Duration, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		return 0, false
	}
	first := c.waiting[len(c.waiting)-1]
	if !first.fires() {
		return 0, false
	}
	return first.due.Sub(c.now), true
}

// WaitArmed blocks until [FakeClock.Armed] is at least n, and returns nil. If ctx ends first,
// it returns ctx's error. If enough timers are already armed, or n <= 0, it returns nil even
// if ctx has ended.
//
// Call it before Advance when other goroutines arm timers. By the time it returns, some of
// the timers may have been stopped or have fired.
//
// It counts timers, not requests. A list has one timer for all its entries, keeps it for a
// while after it empties, and has none for a Wait without [OrJoin] whose ctx has a deadline.
// To wait until n requests are parked, check the list's Len or use testing/synctest.
//
// In a synctest bubble, WaitArmed is durably blocking. The goroutines that arm the timers
// must belong to the same bubble.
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
	if last := len(c.waiting) - 1; last >= 0 {
		t := c.waiting[last]
		if !t.due.After(c.target) && t.fires() {
			c.waiting[last] = nil
			c.waiting = c.waiting[:last]
			t.armed = false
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
	at, _ := slices.BinarySearchFunc(c.waiting, t, (*fakeTimer).compare)
	c.waiting = slices.Insert(c.waiting, at, t)
	c.wakeArmedWaitsLocked()
}

// disarmLocked disarms t and reports whether it was armed.
func (c *FakeClock) disarmLocked(t *fakeTimer) bool {
	if !t.armed {
		return false
	}
	at, _ := slices.BinarySearchFunc(c.waiting, t, (*fakeTimer).compare)
	c.waiting = slices.Delete(c.waiting, at, at+1)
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
	armed bool   // Invariant: true if and only if it is in clock.waiting
}

// compare sorts timers by when they fire, the last one first.
func (t *fakeTimer) compare(other *fakeTimer) int {
	return cmp.Or(other.due.Compare(t.due), cmp.Compare(other.order, t.order))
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
