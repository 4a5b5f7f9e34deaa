package waitlist

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/timer"
	"github.com/waitlist-go/waitlist/internal/window"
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
// has ended, or it will look silent. Use a nil reason and a [Class] above 0, so that this is not held against it.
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

// trackLocked counts a response in the totals of its peer.
func (s *shard[K]) trackLocked(peer PeerID, r *response) {
	if !s.totals.Response(uint64(peer)) || !r.nack {
		return
	}
	if reason, blamesRequest := r.value.(error), r.class > 0 || r.class == Fatal; !blamesRequest || reason != ErrNoReason {
		s.totals.Nack(uint64(peer), reason, blamesRequest)
	}
}

func init() {
	seam.History = func(list any) func() (*window.History, time.Time) {
		if l, ok := list.(interface{ peerTracker() *tracker }); ok && l.peerTracker() != nil {
			return l.peerTracker().read
		}
		return nil
	}
	seam.Due = func(list any) func() any {
		if w, ok := list.(interface{ dateIndexes() func() any }); ok {
			return w.dateIndexes()
		}
		return nil
	}
}

// tracker keeps the windows of a list with TrackPeers. Requests and responses only count in the totals of their shard or
// record, so that they share no memory. The first request after each window.Width closes a bucket, by summing those.
//
// Lock order: a flight of the group, then mu, then a shard or a record of the group.
type tracker struct {
	timer *timer.Timer
	clock Clock
	sum   func() (calls window.Counts, peers []window.Totals) // needs mu, since it reuses its memory
	next  atomic.Int64                                        // when the open bucket ends

	mu      sync.Mutex
	opened  time.Time      // when the open bucket began
	history window.History // without that bucket
}

func (l *WaitingList[K]) peerTracker() *tracker { return l.tracker }

func (l *WaitingList[K]) newTracker() *tracker {
	t := &tracker{timer: &l.engine.timer, clock: cmp.Or(l.engine.opts.Clock, SystemClock())}
	t.next.Store(math.MinInt64)
	var peers []window.Totals
	sums := map[uint64]peermap.Total{}
	t.sum = func() (window.Counts, []window.Totals) {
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
		return window.Calls(succeeded, calls+l.engine.rejected.Load()), peers
	}
	return t
}

// trackAndUnlock counts a request in the totals of its peers, in the bucket of its time.
func (l *WaitingList[K]) trackAndUnlock(s *shard[K], r *request[K]) {
	if r.now >= l.tracker.next.Load() {
		s.mu.Unlock()
		l.tracker.advance(r.now)
		s.mu.Lock()
	}
	if r.created {
		s.totals.Request(r.rule.Members...)
	}
	s.mu.Unlock()
}

// advance opens a new bucket if the open one has ended. Concurrent requests do not wait for it.
func (t *tracker) advance(now int64) {
	if next := t.next.Load(); now < next || !t.next.CompareAndSwap(next, timer.Add(now, window.Width)) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	calls, peers := t.sum()
	t.history.Update(t.opened, calls, peers)
	t.opened = t.timer.Time(now)
}

// read returns a copy of the history with the open bucket, and the time.
func (t *tracker) read() (*window.History, time.Time) {
	now := t.clock.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	history := t.history.Clone()
	calls, peers := t.sum()
	history.Update(t.opened, calls, peers)
	return history, now
}

func (t *tracker) forget(peer PeerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.history.Peers, uint64(peer))
}

// dateIndexes implements seam.Due. A log that nobody watches has no dates, and its acks read no clock.
func (w *WatermarkList[I]) dateIndexes() (due func() any) {
	s := w.lock()
	w.heads = cmp.Or(w.heads, new(window.Heads))
	s.mu.Unlock()
	w.date(w.Quorum().Members()...)
	return func() any {
		now := w.now()
		defer w.lock().mu.Unlock()
		if distance, ok := w.heads.Due(now); ok {
			return w.progress.start + I(distance)
		}
		return nil
	}
}

// finishWatchedAck unlocks after an ack that counted, and dates the head if that has risen.
func (w *WatermarkList[I]) finishWatchedAck(s *shard[I], index I, peer PeerID, by decider) {
	if w.heads.Lacks(max(w.progress.mark, w.progress.distance(index))) {
		defer w.date(peer)
	}
	if by == 0 {
		s.mu.Unlock()
	} else {
		w.completions.completeAndUnlock(s, w.progress.watermark(), by)
	}
}

// date dates the head of the log, which is the watermark or the highest match of these members. Until one of them has
// a match, nothing is due. No lock may be held.
func (w *WatermarkList[I]) date(members ...PeerID) {
	now, p := w.now(), &w.progress
	defer w.lock().mu.Unlock()
	for _, peer := range members {
		if i := p.member(peer); i >= 0 && p.match[i].known {
			w.heads.Reach(now, max(p.mark, p.distance(p.match[i].index)))
		}
	}
}

func (w *WatermarkList[I]) now() time.Time { return cmp.Or(w.engine.opts.Clock, SystemClock()).Now() }
