package waitlist

import (
	"cmp"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/window"
)

// Peers returns the status of each peer that is down, sorted by id. With [Options].TrackPeers, the
// result also includes each peer that the quorum of any entry has named.
//
// The list assumes that you send each request to every member of its quorum. A member that you skip
// will therefore look silent. To prevent that, nack on the member's behalf once the entry has
// ended. Use a nil reason and a [Class] above 0, so that the nack does not count as a failure of
// the peer.
func (l *WaitingList[K]) Peers() []PeerStatus {
	health := l.PeerHealth()
	peers := slices.Grow([]PeerStatus(nil), len(health))
	for _, p := range health {
		peers = append(peers, p.PeerStatus)
	}
	return peers
}

// PeerHealth is like [WaitingList.Peers], but also returns each peer's failures. Failures are
// counted only with [Options].TrackPeers.
func (l *WaitingList[K]) PeerHealth() []PeerHealth {
	totals := map[uint64]peermap.Total{}
	if l.group == nil {
		l.engine.checked().eachShard(func(s *shard[K]) { s.totals.AddTo(totals) })
	} else {
		for _, p := range l.group.Peers() {
			if p.Requests > 0 {
				totals[p.ID] = peermap.Total{Requests: p.Requests, Responses: p.Answers, Failures: peermap.Errors{Count: p.Failures, Last: p.LastError}}
			}
		}
	}
	all, down := map[uint64]PeerHealth{}, l.engine.down.Load()
	down.Each(func(peer uint64, reason error) {
		all[peer] = PeerHealth{PeerStatus: PeerStatus{Peer: PeerID(peer), Down: reason}}
	})
	for peer, t := range totals {
		all[peer] = PeerHealth{PeerStatus{PeerID(peer), all[peer].Down, t.Requests, t.Responses}, t.Failures.Count, t.Failures.Last}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b PeerHealth) int { return cmp.Compare(a.Peer, b.Peer) })
}

// newTracker returns a tracker that sums the totals of the shards, or the records of the group.
func (l *WaitingList[K]) newTracker() *window.Tracker {
	var peers []window.Totals
	sums := map[uint64]peermap.Total{}
	return window.NewTracker(&l.engine.timer, cmp.Or(l.engine.opts.Clock, SystemClock()).Now, func() (window.Calls, []window.Totals) {
		var succeeded, calls uint64
		clear(sums)
		l.engine.eachShard(func(s *shard[K]) {
			s.totals.AddTo(sums)
			succeeded += s.ended[EndReached-1] + s.ended[EndCompleted-1]
			for _, n := range s.ended {
				calls += n
			}
		})
		peers = peers[:0]
		for id, t := range sums {
			counts := window.Responses(t.Requests, t.Responses, t.Failures.Count, t.Blames.Count)
			peers = append(peers, window.Totals{ID: id, Counts: counts, LastFailure: t.Failures.Last, LastBlame: t.Blames.Last})
		}
		slices.SortFunc(peers, func(a, b window.Totals) int { return cmp.Compare(a.ID, b.ID) })
		if l.group != nil { // its shards have no totals
			for _, p := range l.group.Peers() {
				peers = append(peers, p.Evidence)
			}
		}
		if cap(peers) > 8*max(len(peers), 8) { // most peers have left, so release their memory
			peers, sums = slices.Clone(peers), map[uint64]peermap.Total{}
		}
		return window.Calls{Succeeded: succeeded, All: calls + l.engine.rejected.Load()}, peers
	})
}

func (l *WaitingList[K]) peerTracker() *window.Tracker { return l.tracker }
