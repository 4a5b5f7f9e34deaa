// Package timer is a list's clock, and the one timer that triggers its sweeps. It is a timer rather
// than a loop, so an idle list holds no goroutine.
package timer

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	disabled = math.MinInt64 // Timer.armed after Stop

	systemInterval = time.Millisecond // default time between sweeps on the system clock
	// longestWait bounds each wait on the system clock, because an armed timer keeps an abandoned
	// list alive.
	longestWait = time.Minute
	armRounds   = 8 // attempts to arm while a Source moves

	// After idleFirings early firings in a row the timer backs off: 1 ns, doubling up to
	// 1<<maxBackoff ns.
	idleFirings = 16
	maxBackoff  = 30
)

// Timer calls a function no later than the earliest deadline given to Arm. That function must call
// BeginTimedSweep, find the earliest remaining deadline, and call Arm with it.
//
// No deadline is lost between a sweep and a concurrent Add. The sweep resets armed and then reads
// the deadlines; the Add publishes its deadline and then reads armed. So either the sweep sees the
// deadline, or the Add arms the timer. This holds however often a Source fires and whatever its
// alarms report. test/spec/arming.pml models it.
type Timer struct {
	clock
	interval time.Duration
	fire     func()

	// These are written under mu. If the deadline given to Arm is not the earliest, Arm only loads
	// armed and floor, and does not lock.
	armed  atomic.Int64 // when the timer fires next; Never; or disabled
	floor  atomic.Int64 // the earliest time for the next sweep
	firing atomic.Bool  // Stop came too late for a fire that has not reached BeginTimedSweep

	fake bool // the source is a Fake; immutable

	mu    sync.Mutex // held while the alarm is set or stopped
	alarm Alarm      // nil until first armed
	// missed is the earliest deadline for which the Source panicked instead of arming, or Never.
	missed int64
	swept  int64 // the time of the latest firing
	idle   int   // early firings at that same time that found nothing
}

// Init prepares a timer. A nil source is the system clock. interval is the least time between two
// firings; 0 selects the default.
func (t *Timer) Init(source Source, interval time.Duration, fire func()) {
	t.source, t.fire, t.missed = source, fire, Never
	_, t.fake = source.(Fake)
	t.armed.Store(Never)
	if source == nil {
		t.epoch, t.interval = time.Now(), min(cmp.Or(interval, systemInterval), longestWait)
	} else {
		t.epoch, t.interval = source.Now(), interval
	}
}

// Arm makes the timer fire no later than the deadline, or one interval after the last sweep if that
// is later. If the Source panics, the next call arms the timer for this deadline as well.
func (t *Timer) Arm(deadline int64) {
	if max(deadline, t.floor.Load()) < t.armed.Load() {
		t.armEarlier(deadline)
	}
}

// IsFake reports whether the source is a Fake. Arm then runs no user code.
func (t *Timer) IsFake() bool { return t.fake }

// armEarlier is the slow path of Arm.
func (t *Timer) armEarlier(deadline int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	deadline = min(deadline, t.missed)
	at := max(deadline, t.floor.Load())
	if at >= t.armed.Load() { // another goroutine has armed or stopped the timer meanwhile
		return
	}
	// Assume that the Source will panic, until it has returned. After a panic the state of the alarm
	// is unknown, so the timer counts as not armed, and the next Arm makes up for this one.
	t.missed = deadline
	defer func() {
		if t.missed != Never {
			t.armed.Store(Never)
		}
	}()
	switch {
	case t.source == nil:
		at = t.setSystemLocked(at)
	case t.fake:
		t.alarm = t.source.(Fake).SetAlarm(t.alarm, t.Time(at), t.fire)
	default:
		t.setSourceLocked(at)
	}
	t.missed = Never
	// The alarm is set first. A concurrent Arm that relies on armed would otherwise return too
	// soon, and its caller could advance a fake clock past a deadline that has no alarm yet.
	t.armed.Store(at)
}

// setSystemLocked sets the alarm on the system clock, and returns when the alarm will fire. That
// time is earlier than at if the wait would exceed longestWait.
func (t *Timer) setSystemLocked(at int64) int64 {
	now := t.Now()
	at = min(at, Add(now, longestWait))
	wait := time.Duration(at - now)
	if t.alarm == nil {
		t.alarm = time.AfterFunc(wait, t.fire)
	} else {
		t.alarm.Reset(wait)
	}
	return at
}

// setSourceLocked sets the alarm on a clock of the user's.
func (t *Timer) setSourceLocked(at int64) {
	now := t.Now()
	for range armRounds {
		wait := time.Duration(at - now)
		if t.alarm == nil {
			t.alarm = t.source.AfterFunc(wait, t.fire)
		} else {
			t.alarm.Reset(wait)
		}
		if wait <= 0 { // the alarm is due already, so it cannot be late
			return
		}
		// A fake clock may have advanced between the reading and the arming, which makes the alarm
		// late. If the clock has moved, arm again. A running clock always moves, so the loop is
		// bounded, and its alarm is late by no more than the duration of one round.
		last := now
		if now = t.Now(); now == last {
			return
		}
	}
}

// BeginTimedSweep records the start of a sweep that the timer has triggered. It reports whether the
// timer fired before the time for which it was armed.
func (t *Timer) BeginTimedSweep(now int64) (early bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.firing.Store(false)
	armed := t.armed.Load()
	if armed == disabled {
		return false
	}
	t.armed.Store(Never) // the alarm is spent, so the next Arm must set it again
	t.raiseFloorLocked(now)
	return now < armed
}

// BeginManualSweep records the start of a sweep that the user has asked for. The timer stays armed.
func (t *Timer) BeginManualSweep(now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.armed.Load() != disabled {
		t.raiseFloorLocked(now)
	}
}

// raiseFloorLocked keeps the timer from being armed for less than one interval after now. Entries
// that fall due close together then expire in one sweep.
func (t *Timer) raiseFloorLocked(now int64) {
	t.floor.Store(max(t.floor.Load(), Add(now, t.interval)))
}

// Backoff returns the earliest time for which the timer should be armed again, after a sweep that
// the timer triggered. That time is normally now. But while a Source is set back, time stands
// still, and without a backoff the timer would fire early in a loop.
//
// now and behind come from Read. inVain says that the firing was early, and that the sweep found
// nothing.
func (t *Timer) Backoff(now, behind int64, inVain bool) (until int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !inVain || now != t.swept { // the firing was on time or found something, or time is moving
		t.swept, t.idle = now, 0
		return now
	}
	t.idle = min(t.idle+1, idleFirings+maxBackoff)
	if t.idle < idleFirings { // a few early firings are normal on a coarse clock
		return now
	}
	pause := time.Duration(1) << (t.idle - idleFirings)
	if behind > 0 { // start over when the Source should have caught up
		pause, t.idle = time.Duration(min(behind, 1<<maxBackoff)), idleFirings-1
	}
	return Add(now, pause)
}

// Stop disables the timer for good.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	armed := t.armed.Swap(disabled) != Never
	if t.alarm != nil && !t.alarm.Stop() {
		// Either the alarm fired long ago, or its call of fire is on its way. In the second case the
		// timer still counts as armed.
		t.firing.Store(armed)
	}
}

// Firing reports whether the timer will fire once more despite Stop.
func (t *Timer) Firing() bool { return t.firing.Load() }
