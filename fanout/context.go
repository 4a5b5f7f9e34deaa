package fanout

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// openContext creates the parent of the RPCs' contexts. The parent has the caller's values. It also
// has the RPCs' deadline, so that all RPCs share one timer.
func (f *flight[P, T]) openContext() {
	if g := f.group; g.realTime && g.timeout != waitlist.Forever {
		f.rpcDeadline = f.since.Add(g.timeout)
	}
	// Ignore a caller's deadline that has already passed. Since ctx has not ended, that deadline is
	// either not on the system clock, or not honored by ctx.
	if at := f.callerDeadline; f.cancelUnused && time.Until(at) > 0 && (f.rpcDeadline.IsZero() || at.Before(f.rpcDeadline)) {
		f.rpcDeadline = at
	}
	f.rpcParent = context.WithValue(context.WithoutCancel(f.caller), attemptKey{}, AttemptFirst)
	if !f.rpcDeadline.IsZero() {
		f.rpcParent, f.closeContext = context.WithDeadline(f.rpcParent, f.rpcDeadline)
	}
}

// newContext returns the context of one RPC.
func (f *flight[P, T]) newContext(why Attempt) (context.Context, context.CancelCauseFunc) {
	if why == AttemptFirst {
		return context.WithCancelCause(f.rpcParent)
	}
	return context.WithCancelCause(context.WithValue(f.rpcParent, attemptKey{}, why))
}

func (f *flight[P, T]) rpcsExpired() bool {
	return !f.rpcDeadline.IsZero() && time.Until(f.rpcDeadline) <= 0
}
