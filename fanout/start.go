package fanout

import (
	"cmp"
	"context"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// init ties a new flight to its caller, group and policy.
func (f *flight[P, T]) init(ctx context.Context, g *Group[P], policy policy[P, T]) {
	f.caller, f.group, f.policy = ctx, g, policy
	if deadline, ok := ctx.Deadline(); ok {
		f.callerDeadline = deadline
	}
}

// rejection returns an error if ctx has ended or the group is closed.
func (f *flight[P, T]) rejection() *Error {
	if err := canceled(f.caller); err != nil {
		err.End = 0
		return err
	}
	if f.group.engine.Closed() {
		return newError(0, waitlist.ErrClosed)
	}
	return nil
}

// skipUnavailable looks up the peers' records, and fails the peers that are down or busy. It
// returns an error if those failures alone decide the call. The flight is not shared yet, so no
// lock is needed.
func (f *flight[P, T]) skipUnavailable() (rejection *Error) {
	overload := false
	for i := range f.legs {
		l := &f.legs[i]
		l.record = f.group.records.get(l.id)
		overload = overload || f.group.overloaded(l.record)
	}
	for i := range f.legs {
		l := &f.legs[i]
		reason := f.group.engine.Down(l.id)
		if reason == nil {
			reason = f.group.busy(l.record, overload)
		}
		if reason == nil {
			continue
		}
		l.skipped = true
		f.setStatusLocked(l, unavailable, reason)
		if rejection != nil {
			continue
		}
		if done, err := f.policy.judgeLocked(l); done {
			// err is nil under Answered, where failures meet the quorum. Reject that call too.
			rejection = cmp.Or(err, unreachable(reason).ofClass(0))
		}
	}
	if rejection != nil {
		rejection.peers = f.peerErrorsLocked()
	}
	return rejection
}

// start parks the entry, and calls the peers that are neither skipped nor spare. spare is the set
// of the spare peers, as members of rule.
func (f *flight[P, T]) start(rule *threshold.Rule, spare set) *Error {
	if err := f.rejection(); err != nil { // setting up a large call takes time
		return err
	}
	if err := f.park(rule, spare); err != nil {
		return newError(0, err)
	}
	if f.key%sweepEvery == 0 {
		f.group.records.sweep()
	}
	// A concurrent PeerDown may have scanned the list before the entry was parked.
	for i := range f.legs {
		if l := &f.legs[i]; !l.skipped {
			if reason := f.group.engine.Down(l.id); reason != nil {
				f.PeerDown(l.id, reason)
			}
		}
	}
	return nil
}

func (f *flight[P, T]) park(rule *threshold.Rule, spare set) error {
	g := f.group
	f.key, f.wake = g.lastKey.Add(1), make(chan struct{})
	f.mu.Lock()
	defer f.unlockAndSend()
	since, err := g.engine.Park(f.key, rule, spare, f)
	if err != nil {
		return err
	}
	f.since, f.queue = since, f.queueSpace[:0]
	f.openContext()
	for i := range f.legs {
		l := &f.legs[i]
		if l.skipped {
			g.engine.Record(f.key, l.id, l.failure)
			if g.trackPeers {
				l.record.countRequest(false)
			}
		} else if !l.spare && l.probe {
			f.enqueueLocked(l, AttemptProbe)
		} else if !l.spare {
			f.enqueueLocked(l, AttemptFirst)
		}
	}
	f.policy.startedLocked()
	return nil
}
