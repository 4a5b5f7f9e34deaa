package main

import (
	"errors"
	"time"

	"github.com/waitlist-go/waitlist"
)

// pauseAndCheck pauses the workers, and runs the checks that need an idle list. Callbacks may still
// be running, so it tries several times to check the counters.
func (l *driver[K]) pauseAndCheck() {
	l.pause.Lock()
	defer l.pause.Unlock()
	l.awaitExpiry()
	for range 20 {
		if l.tryCheckCounters() {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// tryCheckCounters compares Stats with the ledger, and checks that a list with free capacity
// accepts a request. It returns false if a running callback prevented the comparison.
func (l *driver[K]) tryCheckCounters() bool {
	before := l.list.Stats()
	if before.Running > 0 {
		return false
	}
	err := l.compare(before, l.onEnd)
	if l.list.Stats() != before {
		return false
	}
	if err != nil {
		l.ledger.failf("while the workers were paused: %w", err)
	}
	if l.Capacity == 0 || before.Parked+before.Settling+before.Retained >= l.Capacity {
		return true
	}
	if err := l.addAndEnd(&request{ledger: &l.ledger}); errors.Is(err, waitlist.ErrFull) && l.list.Stats().Added == before.Added {
		l.ledger.failf("Add returned ErrFull although capacity was free: %+v", before)
	}
	return true
}

// maxExpiryDelay is how late a request may expire. It allows for a busy machine, and for a clock
// that has jumped backward.
const maxExpiryDelay = 15 * time.Second

// awaitExpiry waits until no parked entry is past its deadline. The workers are paused, so the
// entries must expire without the help of their calls.
func (l *driver[K]) awaitExpiry() {
	for start := time.Now(); ; time.Sleep(time.Millisecond) {
		if l.ManualSweep {
			l.list.Sweep()
		}
		if l.clock != nil {
			l.clock.Advance(0) // fires the timers that are already due
		}
		late, found := l.overdue()
		if !found {
			return
		}
		if time.Since(start) > maxExpiryDelay {
			l.ledger.failf("an entry of an idle list is still parked %v after its deadline: %+v", l.now().Sub(late.Deadline), late)
			return
		}
	}
}

func (l *driver[K]) now() time.Time {
	if l.clock != nil {
		return l.clock.Now()
	}
	return time.Now()
}

func (l *driver[K]) overdue() (late waitlist.Parked[K], found bool) {
	now := l.now()
	for p := range l.list.All() {
		if p.Deadline.Before(now) {
			return p, true
		}
	}
	return late, false
}
