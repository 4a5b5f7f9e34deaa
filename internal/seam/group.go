package seam

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/window"
)

// Group is a fanout group as its list, the debug page and the metrics see it. The group keeps the
// totals of its peers in place of the list.
type Group interface {
	// Name returns the user's name for a peer.
	Name(id uint64) (name any, ok bool)
	// Peers returns a snapshot of each peer's record, sorted by id.
	Peers() []Peer
	// Hedges returns a snapshot of the hedge counters.
	Hedges() Hedges
	// Reset drops the record of a peer that was down and has come up.
	Reset(id uint64)
}

// Peer is a snapshot of a group's record of one peer.
type Peer struct {
	ID uint64
	Totals
	Stragglers int
	Avoided    bool
}

// Totals are what a group counts for a peer, with TrackPeers.
type Totals struct {
	// Requests and Answers are as in waitlist.PeerStatus. A call that skips the peer counts as a
	// request. Every RPC that returns counts as an answer, unless it timed out.
	Requests, Answers uint64

	// RPCs counts the RPCs that were started. Each RPC that has returned also counts in one of
	// Successes, Failures and Canceled. Successes includes errors that blame the request.
	RPCs, Successes, Failures, Canceled uint64

	SuccessTime float64       // a sum, in seconds
	Latency     time.Duration // a moving average of the successes
	LastError   error         // of the last failure

	Evidence window.Totals // what the peer is judged by
}

// Hedges are as in fanout.Stats.
type Hedges struct {
	Sent, Won, Denied uint64
	Delay             time.Duration
}

// PeerNames returns the names of the group that owns a list, or nil if none does.
func PeerNames(list any) func(id uint64) (name any, ok bool) {
	if group := GroupOf(list); group != nil {
		return group.Name
	}
	return nil
}
