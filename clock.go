package waitlist

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/timer"
)

// Clock tells a list the time and wakes it when a deadline comes. A list uses the
// system clock unless [Options] names another one. [FakeClock] is a Clock for tests.
//
// A list calls its clock from any goroutine, and while it holds a lock of its own. A
// Clock therefore has to keep these rules:
//
//   - All methods of a Clock and of its Timers are safe for concurrent use and do
//     not block.
//   - None of them calls the list.
//   - A call that arms, stops or resets a timer never calls f before it returns.
//   - The Clock holds no lock that those methods need while f runs, because f calls
//     them.
//
// If Now goes back, the list takes the clock to stand still until Now has caught up. So after
// one reading that was far ahead, what was due by that reading expires, and nothing else does
// until then. If Now moves in steps, an entry may expire one step late. A list tells times
// apart for 292 years from its first reading; what is added later does not expire.
//
// A list on the system clock works in a bubble of testing/synctest, if the list is
// made inside the bubble and used only there. The bubble has its own time, and a
// timer belongs to the bubble in which it was made. A list that crosses the border of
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
// [Parked].Since, do not follow. [time.Since] is right for them all the same.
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
