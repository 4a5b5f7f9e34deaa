package fanout

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/guard"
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

// contextEnd is how the context of an RPC had ended when the RPC returned. It is the zero value if
// the context was live.
type contextEnd struct{ err, cause error }

// explains reports whether err, which is not nil, is the context's error or its cause.
func (e contextEnd) explains(err error) bool {
	if e.err == nil { // the context was live, so there is nothing to compare err with
		return false
	}
	// The cause may be a struct that holds a slice. errors.Is panics if it compares two of those.
	return errors.Is(err, e.err) || guard.Is(err, e.cause)
}

// Attempt says why an RPC was started. Use it to label traces and logs, or to send hedges at a
// lower priority.
type Attempt uint8

// The reasons for starting an RPC. The zero Attempt is none of them.
const (
	AttemptFirst       Attempt = 1 + iota // the call started with this peer
	AttemptHedge                          // the hedge delay elapsed
	AttemptReplacement                    // another peer failed or disagreed
	AttemptProbe                          // Adaptive is testing a peer that the call does not need
)

var attemptNames = [...]string{AttemptFirst: "first", AttemptHedge: "hedge", AttemptReplacement: "replacement", AttemptProbe: "probe"}

// String returns the name of a, such as "hedge", or the form "Attempt(77)" for an undefined value.
func (a Attempt) String() string {
	if a == 0 || int(a) >= len(attemptNames) {
		return "Attempt(" + strconv.Itoa(int(a)) + ")"
	}
	return attemptNames[a]
}

type attemptKey struct{}

// AttemptOf returns the reason why an RPC was started. ctx is the context that the rpc function was
// given, or a context derived from it. For any other context, AttemptOf returns 0.
func AttemptOf(ctx context.Context) Attempt {
	a, _ := ctx.Value(attemptKey{}).(Attempt)
	return a
}
