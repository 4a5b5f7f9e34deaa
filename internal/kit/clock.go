package kit

import (
	"sync/atomic"
	"time"

	. "github.com/waitlist-go/waitlist"
)

// HandClock is a clock with which a test can interfere. Otherwise it is a FakeClock that counts what a list does
// to it. What is not atomic is written while no list uses the clock.
type HookedClock struct {
	*FakeClock
	Base Clock // where readings and timers come from; nil: the FakeClock

	Skew  atomic.Int64                  // what readings are off by, in nanoseconds; timers do not know of it
	OnNow func(now time.Time) time.Time // what a reading becomes; nil: itself
	// Meddle is called in place of each call that concerns the timer, with the call to make; nil: it is made.
	OnTimerCall func(call TimerCall, d time.Duration, do func(d time.Duration) bool) bool

	NowCalls, TimersSet, TimersFired atomic.Int32

	lastTimer atomic.Pointer[hookedTimer] // the last that was made
}

// TimerCall is a call that concerns a timer.
type TimerCall int

// What a list does to a timer.
const (
	TimerAfterFunc TimerCall = iota // by AfterFunc
	TimerReset
	TimerStop
)

// NewHandClock returns a clock that stands at FakeStart.
func NewHookedClock() *HookedClock { return &HookedClock{FakeClock: NewFakeClock(StartTime)} }

func (c *HookedClock) base() Clock {
	if c.Base != nil {
		return c.Base
	}
	return c.FakeClock
}

// Now counts as a reading.
func (c *HookedClock) Now() time.Time {
	c.NowCalls.Add(1)
	now := c.base().Now().Add(time.Duration(c.Skew.Load()))
	if c.OnNow != nil {
		now = c.OnNow(now)
	}
	return now
}

// AfterFunc counts as an arming.
func (c *HookedClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &hookedTimer{clock: c, callback: func() { c.TimersFired.Add(1); f() }}
	c.lastTimer.Store(t)
	t.call(TimerAfterFunc, d, func(d time.Duration) bool {
		t.Timer = c.base().AfterFunc(d, t.callback)
		return true
	})
	return t
}

// Restless makes a clock move with each reading, as a real one does.
func (c *HookedClock) TickOnEveryNow() {
	c.OnNow = func(now time.Time) time.Time { return now.Add(time.Duration(c.NowCalls.Load())) }
}

// Begin begins the call of the last timer that was made: it cannot be stopped any more. Finish makes the call.
func (c *HookedClock) ExpireTimer() {
	if t := c.lastTimer.Load(); t.Timer != nil {
		t.Timer.Stop()
	}
}

// Finish calls what the last timer was made for, whether or not it has begun.
func (c *HookedClock) RunTimerFunc() { c.lastTimer.Load().callback() }

// Fire calls the last timer that was made before its time.
func (c *HookedClock) FireTimer() {
	c.ExpireTimer()
	c.RunTimerFunc()
}

// handTimer is a timer of a HandClock.
type hookedTimer struct {
	Timer    // nil while AfterFunc has not made it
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
