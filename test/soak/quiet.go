package main

import (
	"errors"
	"time"

	"github.com/waitlist-go/waitlist"
)

// lookWhenQuiet holds the workers and looks at what nobody could say while they work. Callbacks may still go on.
func (l *life[K]) lookWhenQuiet() {
	l.quiet.Lock()
	defer l.quiet.Unlock()
	l.expires()
	for range 20 {
		if l.balances() {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// balances compares the books with the ledger. It returns false if callbacks went on meanwhile.
func (l *life[K]) balances() bool {
	before := l.list.Stats()
	if before.Running > 0 {
		return false
	}
	err := l.compare(before, l.onEnd)
	if l.list.Stats() != before {
		return false
	}
	if err != nil {
		l.ledger.found("at a quiet moment: %w", err)
	}
	if l.Capacity == 0 || before.Parked+before.Settling+before.Retained >= l.Capacity {
		return true
	}
	if err := l.probe(&request{ledger: &l.ledger}); errors.Is(err, waitlist.ErrFull) && l.list.Stats().Added == before.Added {
		l.ledger.found("full with %+v", before)
	}
	return true
}

// patience is how late a deadline may be on a busy machine, with a clock that has been set back.
const patience = 15 * time.Second

// expires waits until nothing is parked whose deadline has passed. Nobody calls the list meanwhile, so only its timer
// can end that.
func (l *life[K]) expires() {
	for start := time.Now(); ; time.Sleep(time.Millisecond) {
		if l.ManualSweep {
			l.list.Sweep()
		}
		if l.clock != nil {
			l.clock.Advance(0) // it calls what was armed for a time that had passed already
		}
		late, found := l.overdue()
		if !found {
			return
		}
		if time.Since(start) > patience {
			l.ledger.found("still parked %v after its deadline, and nobody calls the list: %+v", l.now().Sub(late.Deadline), late)
			return
		}
	}
}

func (l *life[K]) now() time.Time {
	if l.clock != nil {
		return l.clock.Now()
	}
	return time.Now()
}

func (l *life[K]) overdue() (late waitlist.Parked[K], found bool) {
	now := l.now()
	for p := range l.list.All() {
		if p.Deadline.Before(now) {
			return p, true
		}
	}
	return late, false
}
