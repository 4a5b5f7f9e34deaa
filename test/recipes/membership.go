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

// monitor is a failure detector for one peer. It runs until ctx ends, and leaves the peer marked as it was. It probes
// on its own, because fanout does not call a peer that is down. Several results in a row are needed either way, so one
// lost probe fails no request. The interval is also the probe's timeout. Leave out lists whose requests are resent
// after a reconnect.
//
// Before you retire a peer, cancel its monitor and wait for it to return. Otherwise a later PeerDown enrolls the peer
// again, and it stays down forever.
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
