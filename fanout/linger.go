package fanout

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// lingerState is the state of Options.Linger, which only a Call has.
//
// A call that meets its quorum commits that success immediately. Until that commit has ended the
// entry, the list can still fail the call, as it can without Linger. Afterwards nothing can.
//
// With Linger, the flight keeps counting responses after the quorum, in the phase lingering. A
// successful flight concludes when both of these events have happened:
//
//   - The list has ended the entry, and called Ended.
//   - The wait is over, and the phase is decided. The wait ends with the last response, a Fatal
//     error, the period, ctx, the Timeout or Close. Whichever ends it calls commit a second time.
//
// Usually the entry ends first, and the second commit concludes the flight. If the wait ends first,
// the list's call of Ended concludes the flight, as it does without Linger.
type lingerState struct {
	period time.Duration // immutable; 0 without Linger

	entryEnded bool           // the list has called Ended while the flight was lingering
	timer      waitlist.Timer // nil until the wait begins, and under Forever
}

func (s *lingerState) enabled() bool { return s.period > 0 }

func (s *lingerState) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
	}
}

// voter is the policy of a flight that can linger.
type voter[P comparable, T any] interface {
	voteLocked(l *leg[P, T]) (met bool)
}

// shouldLingerLocked reports whether a flight that has just got its verdict waits for more peers.
func (f *flight[P, T]) shouldLingerLocked() bool {
	return f.linger.enabled() && f.err == nil && !f.allCounted()
}

func (f *flight[P, T]) allCounted() bool { return int(f.counted) == len(f.legs) }

func (f *flight[P, T]) beginLingerLocked() {
	f.phase.Store(lingering)
	if f.linger.period != waitlist.Forever {
		f.linger.timer = f.group.clock.AfterFunc(f.linger.period, f.stopLingering)
	}
}

// countWhileLingeringLocked processes the new status of a leg, and reports whether that has ended
// the wait. The response is not judged, because the verdict stands. Its vote only adds a reply.
func (f *flight[P, T]) countWhileLingeringLocked(l *leg[P, T]) (over bool) {
	if l.class != waitlist.Fatal {
		f.policy.(voter[P, T]).voteLocked(l)
	}
	over = l.class == waitlist.Fatal || f.allCounted()
	if over {
		f.phase.Store(decided)
	}
	return over
}

// interruptLingerLocked ends the wait because of ctx or the Timeout. The call succeeds despite err.
func (f *flight[P, T]) interruptLingerLocked(err *Error) {
	f.phase.Store(decided)
	// Give the RPCs the cause now, because conclude will see only a success.
	if err.End == waitlist.EndTimedOut {
		f.cancelAllLocked(context.DeadlineExceeded)
	} else if f.cancelUnused {
		f.cancelAllLocked(err.Cause)
	}
}

// stopLingering ends the wait, if it is not over yet. It is called when the period has elapsed, and
// when the list has removed the entry. In both cases the flight is past the phase undecided.
func (f *flight[P, T]) stopLingering() {
	f.mu.Lock()
	if f.phase.Load() == lingering {
		f.phase.Store(decided)
	}
	f.mu.Unlock()
	f.commit()
}

// keepsLingeringLocked reports whether the wait continues after the entry has ended in this way. An
// end other than EndReached means that the list failed the entry before the success was committed.
func (f *flight[P, T]) keepsLingeringLocked(end waitlist.End) bool {
	return f.phase.Load() == lingering && end == waitlist.EndReached
}

// lingeredPastEntryLocked reports whether the wait is over, and the entry ended during the wait.
func (f *flight[P, T]) lingeredPastEntryLocked() bool {
	return f.phase.Load() == decided && f.linger.entryEnded
}

// awaitEqualAfterLinger blocks the caller of an ended call until Equal has returned. Values are
// still compared while a call lingers, so Equal may be reading a value that the caller will get.
func (c *call[P, T]) awaitEqualAfterLinger() {
	quorumMet := c.ballot.winners != nil
	if c.linger.enabled() && quorumMet && c.agreement != nil {
		c.agreement.takeTurn()
		c.agreement.endTurn()
	}
}
