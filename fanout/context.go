package fanout

import (
	"context"
	"time"
)

// rpcParent is what the contexts of one call's RPCs share: the caller's values, and a deadline with one timer.
type rpcParent struct {
	deadline time.Time // on the system clock; zero if there is none
	ctx      context.Context
	stop     context.CancelFunc // nil without a deadline
}

// limit moves the deadline to at, if that is earlier.
func (p *rpcParent) limit(at time.Time) {
	if p.deadline.IsZero() || at.Before(p.deadline) {
		p.deadline = at
	}
}

func (p *rpcParent) expired() bool { return !p.deadline.IsZero() && time.Until(p.deadline) <= 0 }

// open starts the timer, once the deadline is final.
func (p *rpcParent) open(caller context.Context) {
	p.ctx = context.WithValue(context.WithoutCancel(caller), attemptKey{}, AttemptFirst)
	if !p.deadline.IsZero() {
		p.ctx, p.stop = context.WithDeadline(p.ctx, p.deadline)
	}
}

// derive returns the context of one RPC.
func (p *rpcParent) derive(why Attempt) (context.Context, context.CancelCauseFunc) {
	if why == AttemptFirst {
		return context.WithCancelCause(p.ctx)
	}
	return context.WithCancelCause(context.WithValue(p.ctx, attemptKey{}, why))
}

// close frees the timer. All RPCs must have returned.
func (p *rpcParent) close() {
	if p.stop != nil {
		p.stop()
	}
}
