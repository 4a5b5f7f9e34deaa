package recipes

import (
	"context"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/fanout"
)

// writeWithHints succeeds when a majority of the replicas has stored r. If a majority acks, even after the client has
// left, each other replica gets a hint, unless the queue is full.
//
// A hint may be replayed late and more than once. So a replica must keep the newest row of a key, by
// row.newerThan, and ack an older row without storing it.
//
// For overload, set the group's MaxInFlight. A replica that cannot keep up is then skipped and gets a hint, and a write
// that needs it is rejected with fanout.ErrBusy. Let only a few workers replay hints, since that adds to its load.
func writeWithHints(ctx context.Context, g *fanout.Group[string], replicas []string, r row, hints *hintQueue,
	put func(ctx context.Context, replica string, r row) error) error {
	settled := func(all []fanout.Reply[string, struct{}], _ error) { // the error says only what the client was told
		var missed []string
		for _, reply := range all {
			if reply.Err != nil {
				missed = append(missed, reply.Peer)
			}
		}
		if acks := len(all) - len(missed); acks > len(all)/2 {
			for _, replica := range missed {
				hints.offer(hint{replica, r})
			}
		}
	}
	_, err := fanout.Call(ctx, g, replicas, func(ctx context.Context, replica string) (struct{}, error) {
		return struct{}{}, put(ctx, replica, r)
	}, fanout.Options[string, struct{}]{Settled: settled})
	return err
}

// hint is a row that a replica should be sent.
type hint struct {
	replica string // never store a PeerID: after a restart it may stand for another replica
	row     row
}

// hintQueue is bounded, because no limit of a group covers a Settled callback that blocks.
type hintQueue struct {
	pending chan hint     // buffered; a fixed number of workers store or send what they receive
	dropped atomic.Uint64 // alert on this: those replicas need a repair
}

// offer never blocks, so a stalled disk holds up no callback.
func (q *hintQueue) offer(h hint) {
	select {
	case q.pending <- h:
	default:
		q.dropped.Add(1)
	}
}
