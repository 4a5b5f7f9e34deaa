package waitlist

import (
	"cmp"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist/internal/peermap"
)

// PeerStatus is what a list knows about one peer. See [WaitingList.Peers].
//
// A peer is silent if Requests grows and Answers does not. A healthy peer that always responds last keeps up.
type PeerStatus struct {
	Peer PeerID
	Down error // the reason given to PeerDown, or nil

	// Requests counts the entries that have named the peer, in Add, Wait or SetQuorum. Answers counts its acks and nacks,
	// including late ones, but not AckDuplicate or AckNotMember; one that matches no counted request may be left out.
	// Both are 0 without [Options].TrackPeers.
	Requests, Answers uint64
}

// PeerHealth is a [PeerStatus] with the peer's failures. See [WaitingList.PeerHealth].
type PeerHealth struct {
	PeerStatus

	// Failures counts the nacks among Answers that are of class 0 or [Inconclusive], even if the entry had ended. Other
	// classes blame the request. On the list of a fanout group it counts RPCs with such errors, and those that time out.
	Failures  uint64
	LastError error // of the last failure, however old
}

// Peers returns the peers that are down and, with [Options].TrackPeers, those that any entry has named, sorted by id.
//
// The list assumes that every member of a quorum is sent the request. If you skip one, nack on its behalf once the entry
// has ended, or it will look silent. Use a [Class] above 0, so that this is not counted as a failure.
func (l *WaitingList[K]) Peers() []PeerStatus {
	health := l.PeerHealth()
	peers := slices.Grow([]PeerStatus(nil), len(health))
	for _, p := range health {
		peers = append(peers, p.PeerStatus)
	}
	return peers
}

// PeerHealth is [WaitingList.Peers] with each peer's failures, which need [Options].TrackPeers.
func (l *WaitingList[K]) PeerHealth() []PeerHealth {
	totals := map[uint64]peermap.Total{}
	if l.group == nil {
		l.engine.checked().eachShard(func(s *shard[K]) { s.totals.AddTo(totals) })
	} else {
		for _, p := range l.group.Peers() {
			if p.Requests > 0 {
				totals[p.ID] = peermap.Total{Requests: p.Requests, Responses: p.Answers, Failures: p.Failures, LastError: p.LastError}
			}
		}
	}
	all, down := map[uint64]PeerHealth{}, l.engine.down.Load()
	down.Each(func(peer uint64, reason error) {
		all[peer] = PeerHealth{PeerStatus: PeerStatus{Peer: PeerID(peer), Down: reason}}
	})
	for peer, t := range totals {
		all[peer] = PeerHealth{PeerStatus{PeerID(peer), all[peer].Down, t.Requests, t.Responses}, t.Failures, t.LastError}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b PeerHealth) int { return cmp.Compare(a.Peer, b.Peer) })
}

// trackLocked counts a response in the totals of its peer.
func (s *shard[K]) trackLocked(peer PeerID, r *response) {
	if s.totals.Response(uint64(peer)) && r.nack && r.class <= 0 && r.class != Fatal {
		s.totals.Failure(uint64(peer), r.value.(error))
	}
}
