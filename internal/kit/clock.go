package kit

import (
	"sync/atomic"
	"time"

	. "github.com/waitlist-go/waitlist"
)

// StartTime is the initial time of the tests' fake clocks.
var StartTime = time.Date(2024, 2, 29, 23, 59, 59, 0, time.UTC)

// A HookedClock is a FakeClock that counts the calls that a list makes to it, and lets a test
// intercept those calls. Set Base and the hooks only while no other goroutine uses the clock.
type HookedClock struct {
	*FakeClock

	// Base, if set, supplies the time and the timers instead of the FakeClock.
	Base Clock
	// Skew is added to the result of Now, in nanoseconds. It does not affect timers.
	Skew atomic.Int64
	// OnNow, if set, is called by Now with the current time. Now returns the hook's result.
	OnNow func(now time.Time) time.Time
	// OnTimerCall, if set, intercepts AfterFunc, Timer.Reset and Timer.Stop. The intercepted call
	// takes effect only if the hook calls do. Reset and Stop return the hook's result.
	OnTimerCall func(call TimerCall, d time.Duration, do func(d time.Duration) bool) bool

	NowCalls    atomic.Int32
	TimersSet   atomic.Int32 // calls of AfterFunc and Timer.Reset
	TimersFired atomic.Int32 // calls of a function that was passed to AfterFunc

	lastTimer atomic.Pointer[hookedTimer] // from the latest call of AfterFunc
}

// A TimerCall identifies the method that OnTimerCall intercepts.
type TimerCall int

// The methods that OnTimerCall intercepts.
const (
	TimerAfterFunc TimerCall = iota
	TimerReset
	TimerStop
)

// NewHookedClock returns a clock that is set to [StartTime] and has no hooks.
func NewHookedClock() *HookedClock { return &HookedClock{FakeClock: NewFakeClock(StartTime)} }

func (c *HookedClock) base() Clock {
	if c.Base != nil {
		return c.Base
	}
	return c.FakeClock
}

// Now returns the current time, as changed by Skew and then by OnNow.
func (c *HookedClock) Now() time.Time {
	c.NowCalls.Add(1)
	now := c.base().Now().Add(time.Duration(c.Skew.Load()))
	if c.OnNow != nil {
		now = c.OnNow(now)
	}
	return now
}

// AfterFunc returns a timer whose calls are counted and pass through OnTimerCall.
func (c *HookedClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &hookedTimer{clock: c, callback: func() { c.TimersFired.Add(1); f() }}
	c.lastTimer.Store(t)
	t.call(TimerAfterFunc, d, func(d time.Duration) bool {
		t.Timer = c.base().AfterFunc(d, t.callback)
		return true
	})
	return t
}

// TickOnEveryNow sets OnNow so that each call of Now adds a nanosecond to the time. As with a real
// clock, two consecutive calls then return different times.
func (c *HookedClock) TickOnEveryNow() {
	c.OnNow = func(now time.Time) time.Time { return now.Add(time.Duration(c.NowCalls.Load())) }
}

// ExpireTimer puts the latest timer in the state of a real timer that has expired, but whose
// function has not started yet: Stop returns false. Call RunTimerFunc to run the function.
func (c *HookedClock) ExpireTimer() {
	if t := c.lastTimer.Load(); t.Timer != nil {
		t.Timer.Stop()
	}
}

// RunTimerFunc calls the function of the latest timer, whether or not that timer has expired.
func (c *HookedClock) RunTimerFunc() { c.lastTimer.Load().callback() }

// FireTimer fires the latest timer immediately, without advancing the clock.
func (c *HookedClock) FireTimer() {
	c.ExpireTimer()
	c.RunTimerFunc()
}

// A hookedTimer is a timer of a HookedClock.
type hookedTimer struct {
	Timer    // nil until the base clock's AfterFunc has been called
	clock    *HookedClock
	callback func()
}

func (t *hookedTimer) call(call TimerCall, d time.Duration, do func(time.Duration) bool) bool {
	if call != TimerStop {
		t.clock.TimersSet.Add(1)
	}
	if t.clock.OnTimerCall != nil {
		return t.clock.OnTimerCall(call, d, do)
	}
	return do(d)
}

func (t *hookedTimer) Reset(d time.Duration) bool {
	return t.call(TimerReset, d, func(d time.Duration) bool { return t.Timer.Reset(d) })
}

func (t *hookedTimer) Stop() bool {
	return t.call(TimerStop, 0, func(time.Duration) bool { return t.Timer.Stop() })
}
