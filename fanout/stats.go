package fanout

import (
	"cmp"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// Stats is a snapshot of a group's hedges and peers. For counts of the group's calls, use the Stats
// method of [Group.List].
type Stats[P comparable] struct {
	HedgesSent   uint64        // times that a call's delay elapsed and it called more peers
	HedgesWon    uint64        // calls that succeeded with a reply from a peer that a hedge called
	HedgesDenied uint64        // times that Adaptive held back a hedge, to limit the load
	Delay        time.Duration // the hedge delay that Adaptive has learned; 0 if none yet

	Peers []PeerStats[P] // in the order in which they were added to the roster
}

// PeerStats is what a group knows about one peer. The figures are reset when the peer comes up
// after [Group.PeerDown].
//
// An RPC counts by the first line that applies, even if its call has ended. An outage is an error
// of class 0 or [waitlist.Inconclusive], or the error or cause of the RPC's ended context.
//
//   - rpc panics, or Classify or Equal panics on its result: a failure.
//   - rpc returns nil, even late or after a cancellation: a success.
//   - rpc returns an error after the RPC's deadline: a failure.
//   - rpc returns an error after the RPC was canceled: neither a success nor a failure.
//   - rpc returns an outage: a failure.
//   - rpc returns any other error: a success.
//
// In a Gather, a wrong number of results counts as if rpc had returned an outage. So does an outage
// in a [Result], if the RPC's context has ended. Before then, that outage is not a failure, but it
// counts against the peer's state on the debug page.
//
// A failure counts against that state too, unless the caller's deadline ended the RPC within a few
// times the peer's measured latency, or sooner than the peer's RPCs are usually canceled.
type PeerStats[P comparable] struct {
	Peer       P
	Stragglers int
	Avoided    bool // Adaptive calls this peer last, because the peer is slow or failing

	// These are zero without TrackPeers.
	RPCs      uint64 // started
	Failures  uint64
	LastError error         // of the last failure
	Latency   time.Duration // a moving average of the successes
}

// Stats returns a snapshot of the group. Without TrackPeers, it may leave out peers that calls no
// longer name.
func (g *Group[P]) Stats() Stats[P] {
	view := groupView[P]{g}
	h := view.Hedges()
	stats := Stats[P]{HedgesSent: h.Sent, HedgesWon: h.Won, HedgesDenied: h.Denied, Delay: h.Delay}
	for _, p := range view.Peers() {
		if name, ok := g.roster.Name(waitlist.PeerID(p.ID)); ok {
			stats.Peers = append(stats.Peers, PeerStats[P]{
				Peer: name, Stragglers: p.Stragglers, Avoided: p.Avoided,
				RPCs: p.RPCs, Failures: p.Failures, LastError: p.LastError, Latency: p.Latency,
			})
		}
	}
	return stats
}

// groupView implements [seam.Group].
type groupView[P comparable] struct{ g *Group[P] }

func (v groupView[P]) Name(id uint64) (any, bool) { return v.g.roster.Name(waitlist.PeerID(id)) }
func (v groupView[P]) Reset(id uint64)            { v.g.records.drop(id) }

func (v groupView[P]) Peers() (peers []seam.Peer) {
	for id, r := range v.g.records.all {
		r.mu.Lock()
		p := seam.Peer{ID: id, Totals: r.totals, Stragglers: int(r.stragglers.Load()), Avoided: r.learned.Avoided}
		r.mu.Unlock()
		p.Evidence.ID, p.Evidence.Requests = id, float64(p.Requests)
		peers = append(peers, p)
	}
	slices.SortFunc(peers, func(a, b seam.Peer) int { return cmp.Compare(a.ID, b.ID) })
	return peers
}

func (v groupView[P]) Hedges() seam.Hedges {
	h := &v.g.hedges
	h.mu.Lock()
	defer h.mu.Unlock()
	// Load won before sent, so that Won is at most Sent.
	stats := seam.Hedges{Won: h.won.Load(), Sent: h.sent.Load(), Denied: h.denied.Load()}
	if delay, learned := h.pacer.Delay(); learned {
		stats.Delay = delay
	}
	return stats
}
