package fanout

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// countLocked counts a response, or a peer that went down, by giving the leg its status. It ignores
// a leg that has a status already, and a response that comes too late. If mustCommit is true, the
// flight has entered a new phase, and the caller must call commit after unlocking.
func (f *flight[P, T]) countLocked(l *leg[P, T], s status, failure error, class waitlist.Class) (mustCommit bool) {
	if !f.counting() || l.status != pending {
		return false
	}
	l.class = class
	f.setStatusLocked(l, s, failure)

	// Update the list's tally, which only reports on the call and does not decide it. For a hedged
	// Gather, hedgedItems.updatePeerLocked does that. A Call also tallies a spare that went down.
	isCall := l.load == nil
	if s == excused {
		f.group.engine.Await(f.key, l.id, false)
	} else if isCall || l.rpc != notCalled && !l.split {
		f.group.engine.Record(f.key, l.id, failure)
	}

	if f.phase.Load() == lingering {
		return f.countWhileLingeringLocked(l)
	}
	done, err := f.policy.judgeLocked(l)
	if !done {
		return false
	}
	f.decider, f.err = l.id, err
	if f.shouldLingerLocked() {
		f.beginLingerLocked()
	} else {
		f.phase.Store(decided)
	}
	return true
}

// decidedByPeer reports whether the verdict came from a peer that responded or went down, and not
// from ctx, the Timeout or the list. No peer has the id 0.
func (f *flight[P, T]) decidedByPeer() bool { return f.decider != 0 }

func (f *flight[P, T]) setStatusLocked(l *leg[P, T], s status, failure error) {
	l.status = s
	if s != excused {
		l.failure, l.arrival = failure, f.counted
		f.counted++
	}
}

// PeerDown implements seam.Owner.
func (f *flight[P, T]) PeerDown(id uint64, reason error) (done bool) {
	done = f.countPeerDown(id, reason)
	if done {
		f.commit()
	}
	return done
}

// countPeerDown fails the legs of a peer that has gone down. mustCommit is as in countLocked.
func (f *flight[P, T]) countPeerDown(id uint64, reason error) (mustCommit bool) {
	f.mu.Lock()
	defer f.unlockAndSend()
	for l := range f.allLegs {
		if l.id != id {
			continue
		}
		if f.cancelUnused && l.rpc == running {
			l.cancelLocked(context.Canceled)
		}
		decisive := f.countLocked(l, unavailable, reason, 0)
		mustCommit = mustCommit || decisive
	}
	return mustCommit
}

// interrupt fails the call with err, because ctx has ended or the Timeout has elapsed. A call that
// already has a verdict keeps it.
func (f *flight[P, T]) interrupt(err *Error) {
	f.mu.Lock()
	switch f.phase.Load() {
	case undecided:
		f.err = err
		f.phase.Store(decided)
	case lingering:
		f.interruptLingerLocked(err)
	}
	f.mu.Unlock()
	f.commit()
}

// commit asks the list to end the entry with the flight's verdict, which must exist. The list then
// calls Ended. Several goroutines may commit the same verdict, because the list ends an entry only
// once.
//
// If the entry has already ended while the flight was lingering, commit calls Ended itself once the
// wait is over, in order to conclude the flight.
func (f *flight[P, T]) commit() {
	f.mu.Lock()
	if f.phase.Load() == concluded {
		f.mu.Unlock()
		return
	}
	if f.lingeredPastEntryLocked() {
		f.mu.Unlock()
		f.Ended(uint8(waitlist.EndReached), nil) // the list will not call Ended a second time
		return
	}
	if f.hedging != nil {
		f.hedging.planner.tallySuccessesLocked()
	}
	decider := f.decider
	end, cause, blamesRequest := f.verdictLocked()
	f.mu.Unlock()
	f.group.engine.End(f.key, uint8(end), decider, cause, blamesRequest)
}

// verdictLocked returns the verdict in the form that the list stores. Tally.Cause is the error of
// a peer, so there is a cause only if a peer has decided the call.
func (f *flight[P, T]) verdictLocked() (end waitlist.End, cause error, blamesRequest bool) {
	switch {
	case f.err == nil:
		return waitlist.EndReached, nil, false
	case f.decidedByPeer():
		return f.err.End, f.err.Cause, f.err.blamesRequest
	}
	return f.err.End, nil, false
}
