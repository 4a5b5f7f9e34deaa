package fanout

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// countLocked sets the status of a pending peer, and reports whether that decides the call. If it
// does, the caller must call commit after unlocking.
func (f *flight[P, T]) countLocked(l *leg[P, T], s status, failure error, class waitlist.Class) (done bool) {
	if !f.counting() || l.status != pending {
		return false
	}
	l.class = class
	f.setStatusLocked(l, s, failure)
	if s == excused {
		f.group.engine.Await(f.key, l.id, false)
	} else if l.rpc != notCalled && f.splitLegs == nil { // see hedgedItems.tallySuccessesLocked
		f.group.engine.Record(f.key, l.id, failure)
	}
	done, err := f.policy.judgeLocked(l)
	if f.linger.begun {
		done = class == waitlist.Fatal || f.allCounted()
		if done {
			f.phase.Store(decided)
		}
	} else if done {
		f.decider, f.err = l.id, err
		if err == nil && f.linger.period > 0 && !f.allCounted() {
			f.beginLingerLocked()
		} else {
			f.phase.Store(decided)
		}
	}
	return done
}

func (f *flight[P, T]) setStatusLocked(l *leg[P, T], s status, failure error) {
	l.status = s
	if s != excused {
		l.failure, l.arrival = failure, f.counted
		f.counted++
	}
}

// PeerDown implements seam.Owner.
func (f *flight[P, T]) PeerDown(id uint64, reason error) (done bool) {
	if done = f.countDown(id, reason); done {
		f.commit()
	}
	return done
}

// countDown fails a peer that has gone down, and reports whether that decided the call.
func (f *flight[P, T]) countDown(id uint64, reason error) (done bool) {
	f.mu.Lock()
	defer f.unlockAndSend()
	for l := range f.allLegs {
		if l.id != id {
			continue
		}
		if f.cancelUnused && l.rpc == running {
			l.cancelLocked(context.Canceled)
		}
		done = f.countLocked(l, unavailable, reason, 0) || done
	}
	return done
}

// interrupt decides the call with err, for a reason other than a response, and commits the verdict.
// A call that is already decided keeps its verdict. A call that is lingering succeeds despite err.
func (f *flight[P, T]) interrupt(err *Error) {
	f.mu.Lock()
	if f.counting() {
		f.phase.Store(decided)
		if !f.linger.begun {
			f.err = err
		} else if err != nil && err.End == waitlist.EndCanceled && f.cancelUnused {
			f.cancelAllLocked(err.Cause)
		}
	}
	f.mu.Unlock()
	f.commit()
}

// commit asks the list to end the entry with the flight's verdict, unless the entry has already
// ended.
func (f *flight[P, T]) commit() {
	f.mu.Lock()
	phase, err, decider, linger := f.phase.Load(), f.err, f.decider, f.linger
	var cause error
	if phase == decided && err != nil {
		cause = err.Cause // result may replace it once the flight has ended
	}
	if phase == decided && f.hedging != nil {
		f.hedging.planner.tallySuccessesLocked()
	}
	f.mu.Unlock()
	switch engine := f.group.engine; {
	case phase == decided && linger.entryEnded:
		f.Ended(uint8(waitlist.EndReached), nil)
	case phase == ended || phase == undecided && !linger.begun:
	case err == nil:
		engine.End(f.key, uint8(waitlist.EndReached), decider, nil, false)
	case decider == 0:
		engine.End(f.key, uint8(err.End), 0, nil, false)
	default:
		engine.End(f.key, uint8(err.End), decider, cause, err.blamesRequest)
	}
}
