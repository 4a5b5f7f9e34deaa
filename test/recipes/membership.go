package recipes

import (
	"context"
	"fmt"
	"time"
)

// peerMarker is a WaitingList or a fanout.Group.
type peerMarker[P any] interface {
	PeerDown(peer P, reason error) int
	PeerUp(peer P)
}

// monitor runs until ctx ends, and leaves the peer marked as it was.
func monitor[P any](ctx context.Context, peer P, probe func(context.Context) error, lists ...peerMarker[P]) {
	const interval, downAfter, upAfter = time.Second, 3, 2
	var failures, successes int // in a row
	for {
		round, cancel := context.WithTimeout(ctx, interval)
		switch err := probe(round); {
		case ctx.Err() != nil: // says nothing about the peer
			cancel()
			return
		case err != nil:
			if failures, successes = failures+1, 0; failures == downAfter {
				for _, l := range lists {
					l.PeerDown(peer, fmt.Errorf("probe failed: %v", err)) // not %w: its status is not for clients
				}
			}
		default:
			if failures, successes = 0, successes+1; successes == upAfter {
				for _, l := range lists {
					l.PeerUp(peer)
				}
			}
		}
		<-round.Done()
		cancel()
	}
}
