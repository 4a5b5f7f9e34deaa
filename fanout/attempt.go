package fanout

import (
	"context"
	"strconv"
)

// Attempt says why an RPC was started. Use it to label traces and logs, or to send hedges at a lower priority.
type Attempt uint8

// The reasons for an RPC. Zero is none of them.
const (
	AttemptFirst       Attempt = 1 + iota // the call started with this peer
	AttemptHedge                          // the hedge delay elapsed
	AttemptReplacement                    // another peer failed or disagreed
	AttemptProbe                          // Adaptive is checking on a peer that the call could do without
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

// AttemptOf returns why the RPC that was given ctx, or a parent of ctx, was started. For any other context it returns 0.
func AttemptOf(ctx context.Context) Attempt {
	a, _ := ctx.Value(attemptKey{}).(Attempt)
	return a
}
