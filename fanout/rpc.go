package fanout

import (
	"context"
	"errors"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/guard"
)

// attempt is the state of an RPC's goroutine that must survive a panic or an exit.
type attempt struct {
	abort
	returned bool   // rpc did not panic or exit
	hasTurn  bool   // in the flight's agreement
	status   status // what to count; pending if the response came too late
	class    waitlist.Class
}

// run is the goroutine of one RPC. Keep the frames on the path of a success small: growing a new goroutine's stack
// costs more than all the rest.
func (f *flight[P, T]) run(i int) {
	var a attempt
	defer f.finish(i, &a)
	var frame guard.Frame // Group.protect, without its two frames
	defer frame.Catch(func() { f.group.report(f.key, &a.abort) }, func(value any) bool { return f.group.caught(&a.abort, value) })
	p := &f.peers[i]
	p.value, p.err = f.policy.invoke(&p.ctx, i)
	a.returned = true
	f.assess(i, &a)
	frame.Returned = true
}

// assess works out what the result of an RPC counts as. It runs user code.
func (f *flight[P, T]) assess(i int, a *attempt) {
	p := &f.peers[i]
	wasCanceled := p.ctx.cancel(context.Canceled)
	if f.group.trackPeers && !f.isTimeout(p.err) {
		f.group.engine.Responded(f.key, p.id)
	}
	switch {
	case !f.undecided():
	case p.err == nil && f.scope.caller.Err() == nil:
		if f.agreement != nil {
			f.agreement.takeTurn()
			if a.hasTurn = true; f.undecided() {
				f.agreement.place(p.value)
			}
		}
		a.status = succeeded
	case f.checkDeadlines():
	case wasCanceled:
		a.status = excused
	default:
		if f.classify != nil {
			a.class = f.classify(p.err)
		}
		a.status = failed
	}
}

// isTimeout reports whether the error of an RPC means that its peer was silent. An RPC that was canceled as unused does
// not: its peer may only be the slowest of the healthy ones.
func (f *flight[P, T]) isTimeout(err error) bool {
	return err != nil && (f.scope.expired() || f.timedOut() || errors.Is(err, context.DeadlineExceeded))
}

// finish counts the result of an RPC, and settles the flight after its last straggler.
func (f *flight[P, T]) finish(i int, a *attempt) {
	if a.crashing {
		return // the caller must not go on as if the panic had been handled
	}
	p := &f.peers[i]
	failure := p.err
	if a.err != nil {
		if failure = a.err; !a.returned {
			p.err = a.err
			p.ctx.cancel(context.Canceled)
		}
		if f.undecided() && !f.checkDeadlines() {
			a.status = failed
		}
	}

	// One critical section, or the RPC that decides a call could be taken for its straggler.
	f.mu.Lock()
	p.rpc = returned
	f.running--
	done := a.status != pending && f.countLocked(i, a.status, failure, a.class)
	lastStraggler := false
	if f.phase.Load() == ended {
		f.group.stragglers.add(p.id, -1)
		lastStraggler = f.readyToSettleLocked()
	}
	f.mu.Unlock()

	if a.hasTurn {
		f.agreement.endTurn()
	}
	if done {
		f.commit()
	}
	if lastStraggler {
		f.removeEntry()
		f.settle()
	}
}
