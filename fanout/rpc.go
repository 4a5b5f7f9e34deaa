package fanout

import (
	"context"
	"errors"

	"github.com/waitlist-go/waitlist"
)

// attempt is the state of an RPC's goroutine that must survive a panic or an exit.
type attempt struct {
	abort
	returned bool // the rpc function has
}

// run is the goroutine of one RPC. Keep the frames on the path of a success small: growing a new goroutine's stack
// costs more than all the rest.
func (f *flight[P, T]) run(i int) {
	var a attempt
	defer f.finish(i, &a)
	f.group.protect(f.key, &a.abort, func() {
		p := &f.peers[i]
		p.value, p.err = f.policy.invoke(&p.ctx, i)
		a.returned = true
		f.respond(i)
	})
}

// respond counts what an RPC has returned.
func (f *flight[P, T]) respond(i int) {
	p := &f.peers[i]
	cause := p.ctx.cancel(context.Canceled)
	if f.group.trackPeers && !f.isTimeout(p.err) {
		f.group.engine.Responded(f.key, p.id)
	}
	switch {
	case !f.undecided():
	case p.err == nil && f.scope.caller.Err() == nil:
		f.policy.accept(i)
	case f.checkDeadlines():
	case cause != nil:
		f.count(i, excused, nil, 0)
	default:
		var class waitlist.Class
		if f.classify != nil {
			class = f.classify(p.err)
		}
		f.count(i, failed, p.err, class)
	}
}

// isTimeout reports whether the error of an RPC means that its peer was silent. An RPC that was canceled as unused does
// not: its peer may only be the slowest of the healthy ones.
func (f *flight[P, T]) isTimeout(err error) bool {
	return err != nil && (f.scope.expired() || f.timedOut() || errors.Is(err, context.DeadlineExceeded))
}

// finish is the last step of an RPC's goroutine.
func (f *flight[P, T]) finish(i int, a *attempt) {
	if a.crashing {
		return // the caller must not go on as if the panic had been handled
	}
	p := &f.peers[i]
	if a.err != nil {
		if !a.returned {
			p.err = a.err
			p.ctx.cancel(context.Canceled)
		}
		if f.undecided() && !f.checkDeadlines() {
			f.count(i, failed, a.err, 0)
		}
	}
	f.mu.Lock()
	over := f.phase.Load() == ended
	if over && p.straggles() {
		f.group.stragglers.add(p.id, -1)
	}
	p.rpc = returned
	f.running--
	last := over && f.running == 0
	f.mu.Unlock()
	if last {
		f.removeEntry()
		f.settle()
	}
}
