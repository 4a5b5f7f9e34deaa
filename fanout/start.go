package fanout

import (
	"cmp"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// admit returns an error if ctx has ended or the group is closed.
func (f *flight[P, T]) admit() *Error {
	if err := canceled(f.scope.caller); err != nil {
		return err
	}
	if f.group.engine.Closed() {
		return newError(0, waitlist.ErrClosed)
	}
	return nil
}

// skipUnavailable fails the peers that are down or busy. It returns an error if they alone decide the call. The flight is
// not shared yet, so it needs no lock.
func (f *flight[P, T]) skipUnavailable() (rejection *Error) {
	for i := range f.peers {
		reason := f.group.skipReason(f.peers[i].id)
		if reason == nil {
			continue
		}
		f.setStatusLocked(i, unavailable, reason)
		if rejection != nil {
			continue
		}
		if done, err := f.policy.judgeLocked(i); done {
			rejection = cmp.Or(err, unreachable(reason)) // under Answered, failures meet the quorum
		}
	}
	if rejection != nil {
		rejection.peers = f.peerErrorsLocked()
	}
	return rejection
}

// start parks the entry and calls the peers that are neither skipped nor spare. spare has the latter as members of rule.
func (f *flight[P, T]) start(rule *threshold.Rule, spare set) *Error {
	if f.cancelUnused {
		if deadline, ok := f.scope.caller.Deadline(); ok {
			f.scope.deadline = deadline
		}
	}
	if err := f.park(rule, spare); err != nil {
		return newError(0, err)
	}
	for i := range f.peers {
		if f.peers[i].first {
			go f.run(i)
		}
	}
	// A concurrent PeerDown may have scanned the list before the entry was parked.
	for i := range f.peers {
		if reason := f.group.engine.Down(f.peers[i].id); reason != nil && f.countDown(i, reason) {
			f.commit()
		}
	}
	return nil
}

func (f *flight[P, T]) park(rule *threshold.Rule, spare set) error {
	g := f.group
	f.key, f.wake = g.lastKey.Add(1), make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()
	since, err := g.engine.Park(f.key, rule, spare, f)
	if err != nil {
		return err
	}
	f.timeoutAt = since.Add(g.timeout)
	if g.realTime && g.timeout != waitlist.Forever && (f.scope.deadline.IsZero() || f.timeoutAt.Before(f.scope.deadline)) {
		f.scope.deadline = f.timeoutAt
	}
	f.policy.startedLocked()
	for i := range f.peers {
		p := &f.peers[i]
		p.ctx.scope = &f.scope
		if p.status == unavailable {
			g.engine.Record(f.key, p.id, p.failure)
		} else if !p.spare {
			p.first, p.rpc = true, running
			f.running++
		}
	}
	return nil
}
