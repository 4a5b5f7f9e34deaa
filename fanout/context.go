package fanout

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// openContext sets the parent of the RPCs' contexts, which has the caller's values, and their deadline with one timer.
func (f *flight[P, T]) openContext() {
	if g := f.group; g.realTime && g.timeout != waitlist.Forever {
		f.rpcDeadline = f.since.Add(g.timeout)
	}
	// A deadline that has passed while ctx lives on is not on the system clock, or not honored.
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
