package fanout

import (
	"context"
	"strconv"
)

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
