package kit

import (
	"sync/atomic"
	"time"

	. "github.com/waitlist-go/waitlist"
)

// HandClock is a clock with which a test can interfere. Otherwise it is a FakeClock that counts what a list does
// to it. What is not atomic is written while no list uses the clock.
type HandClock struct {
	*FakeClock
	Under Clock // where readings and timers come from; nil: the FakeClock

	Skew atomic.Int64                  // what readings are off by, in nanoseconds; timers do not know of it
	Bend func(now time.Time) time.Time // what a reading becomes; nil: itself
	// Meddle is called in place of each call that concerns the timer, with the call to make; nil: it is made.
	Meddle func(call TimerCall, d time.Duration, do func(d time.Duration) bool) bool

	Readings, Armings, Fired atomic.Int32

	timer atomic.Pointer[handTimer] // the last that was made
}

// TimerCall is a call that concerns a timer.
type TimerCall int

// What a list does to a timer.
const (
	Arm TimerCall = iota // by AfterFunc
	Reset
	Stop
)

// NewHandClock returns a clock that stands at FakeStart.
func NewHandClock() *HandClock { return &HandClock{FakeClock: NewFakeClock(FakeStart)} }

func (c *HandClock) under() Clock {
	if c.Under != nil {
		return c.Under
	}
	return c.FakeClock
}

// Now counts as a reading.
func (c *HandClock) Now() time.Time {
	c.Readings.Add(1)
	now := c.under().Now().Add(time.Duration(c.Skew.Load()))
	if c.Bend != nil {
		now = c.Bend(now)
	}
	return now
}

// AfterFunc counts as an arming.
func (c *HandClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &handTimer{clock: c, f: func() { c.Fired.Add(1); f() }}
	c.timer.Store(t)
	t.call(Arm, d, func(d time.Duration) bool {
		t.Timer = c.under().AfterFunc(d, t.f)
		return true
	})
	return t
}

// Restless makes a clock move with each reading, as a real one does.
func (c *HandClock) Restless() {
	c.Bend = func(now time.Time) time.Time { return now.Add(time.Duration(c.Readings.Load())) }
}

// Begin begins the call of the last timer that was made: it cannot be stopped any more. Finish makes the call.
func (c *HandClock) Begin() {
	if t := c.timer.Load(); t.Timer != nil {
		t.Timer.Stop()
	}
}

// Finish calls what the last timer was made for, whether or not it has begun.
func (c *HandClock) Finish() { c.timer.Load().f() }

// Fire calls the last timer that was made before its time.
func (c *HandClock) Fire() {
	c.Begin()
	c.Finish()
}

// handTimer is a timer of a HandClock.
type handTimer struct {
	Timer // nil while AfterFunc has not made it
	clock *HandClock
	f     func()
}

func (t *handTimer) call(call TimerCall, d time.Duration, do func(time.Duration) bool) bool {
	if call != Stop {
		t.clock.Armings.Add(1)
	}
	if t.clock.Meddle != nil {
		return t.clock.Meddle(call, d, do)
	}
	return do(d)
}

func (t *handTimer) Reset(d time.Duration) bool {
	return t.call(Reset, d, func(d time.Duration) bool { return t.Timer.Reset(d) })
}

func (t *handTimer) Stop() bool {
	return t.call(Stop, 0, func(time.Duration) bool { return t.Timer.Stop() })
}
