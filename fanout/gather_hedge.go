package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// hedgedItems chooses the peers of a Gather that has Hedge or Adaptive.
//
// Each item chooses its peers as a Call does, using the type spares. An item makes a choice at the
// start, when a peer fails the item, and at the first hedge tick after each choice. An item is
// therefore visited only a few times for each replica, however long the call takes. A choice puts
// the item on a queue of the chosen peer, and gather_queue.go turns the queues into RPCs.
//
// Every RPC is an element of flight.splitLegs. An element of flight.legs is never called, and stands
// for the peer itself. Its member field is its index in flight.legs, and its load is all the items
// that name the peer.
type hedgedItems[P comparable, T any] struct {
	*itemized[P, T]
	hedging   hedging
	peers     []peerState // by peer
	due       []int32     // the items that get another peer at the next tick
	usual     int         // the mean number of items in the first RPCs
	trial     bool        // see adaptive.Rank
	spares    spares      // of one item at a time
	recording bool        // see tallySuccessesLocked
}

// holdBack queues the items for their first peers, and returns the peers that will be called.
func (m *itemized[P, T]) holdBack(delay time.Duration) (called set) {
	h := &hedgedItems[P, T]{itemized: m, peers: make([]peerState, len(m.legs)), due: make([]int32, 0, m.open)}
	h.hedging = hedging{planner: h, delay: delay, order: make([]adaptive.Candidate, 0, len(m.legs))}
	m.hedged, m.flight.hedging = h, &h.hedging
	for i := range m.legs {
		l := &m.legs[i]
		l.member = int32(i)
		if !l.spare && !l.skipped {
			h.hedging.order = append(h.hedging.order, adaptive.Candidate{Peer: l.member, Member: l.member})
			l.spare, h.peers[i].Candidate = true, &h.hedging.order[len(h.hedging.order)-1]
		}
	}
	if m.adaptive {
		m.beginAdaptive()
	}
	for index := range m.items {
		if it := &m.items[index]; it.state == itemOpen {
			s := h.sparesOf(it, neededQueue)
			for _, c := range s.order {
				h.peers[c.Peer].Avoided = h.peers[c.Peer].Avoided || c.Avoided
			}
			h.enqueueItem(index, s.first(m.adaptive || len(m.shapes[it.shape].zoneOf) > 0), neededQueue)
		}
	}
	called = h.peersWithItems(neededQueue)
	for i := range h.peers {
		h.usual += h.peers[i].queues[neededQueue].len
	}
	h.usual /= called.len()
	if m.adaptive {
		m.addProbes(called)
	}
	return called
}

// startLocked sends the first RPCs. A probe normally carries one item. If the peer's last RPC
// succeeded, the probe carries enough items to show how fast the peer is.
func (h *hedgedItems[P, T]) startLocked() {
	for _, c := range h.hedging.order {
		if l, items := &h.legs[c.Peer], 1; l.probe {
			if c.Serving {
				items = min(h.usual, len(l.load.items))
			}
			h.callLocked(int(c.Peer), queue{items, items}, noQueue, AttemptProbe)
		}
	}
	h.sendLocked(h.peersWithItems(neededQueue), AttemptFirst)
	h.armHedgeLocked(0)
	if timeout := h.group.timeout; timeout != waitlist.Forever {
		h.after(timeout-timeout/8, h.tallySuccessesLocked)
	}
}

// rankQuorums only stores trial, because each item ranks its own peers in sparesOf.
func (h *hedgedItems[P, T]) rankQuorums(trial bool) { h.trial = trial }

// sparesOf returns the state from which an item chooses peers for a queue of the given kind. The
// result is valid until the next call of sparesOf.
//
// A peer counts as called once the item is on one of the peer's queues. The exception is a hedge
// queue when the item is choosing a replacement, because the hedge may be denied.
func (h *hedgedItems[P, T]) sparesOf(it *item, kind queueKind) *spares {
	s := &h.spares
	s.ballot, s.order = h.ballotOf(it), s.order[:0]
	s.spare, s.awaited = zeros(s.spare, len(s.votes)), zeros(s.awaited, len(s.votes))
	for member, r := range h.replicasOf(it) {
		l := h.legAt(r.leg)
		if !l.skipped {
			s.order = append(s.order, adaptive.Candidate{Peer: l.member, Member: int32(member), Cost: h.peers[l.member].Cost})
		}
		if r.arrival == 0 && l.rpc == notCalled && r.queued < kind {
			s.spare.put(int32(member))
		} else if r.arrival == 0 {
			s.awaited.put(int32(member))
		}
	}
	s.groupZones(h.shapes[it.shape].zoneOf, func(c adaptive.Candidate) int32 { return c.Member })
	if h.adaptive && s.spare.len() > 1 {
		adaptive.Rank(s.order, s.rule, h.trial)
	}
	return s
}

// enqueueItem puts an item on the queues of the given members. If the item still has a spare afterwards,
// the next tick visits the item again.
func (h *hedgedItems[P, T]) enqueueItem(index int, members set, kind queueKind) {
	it := &h.items[index]
	for member := range it.size {
		if r := &h.replicas[it.first+member]; members.has(member) {
			q := &h.peers[r.leg].queues[kind]
			r.queued, q.len, q.end = kind, q.len+1, max(q.end, int(r.nth)+1)
		}
	}
	if !it.due && members.len() > 0 && !members.hasAll(h.spares.spare) {
		it.due, h.due = true, append(h.due, int32(index))
	}
}

// planHedgeLocked queues a hedge for each item that is due. A hedge that was denied stays on its
// queue. At the next tick it counts as late, like a hedge that was sent, so the item moves on to
// its next peer.
func (h *hedgedItems[P, T]) planHedgeLocked() hedgePlan {
	due := h.due
	h.due = h.due[:0] // each item adds at most itself
	for _, index := range due {
		it := &h.items[index]
		it.due = false
		if it.state == itemOpen {
			s := h.sparesOf(it, hedgeQueue)
			h.enqueueItem(int(index), s.backups(s.awaited), hedgeQueue)
		}
	}
	picks := h.peersWithItems(hedgeQueue)
	return hedgePlan{picks: picks, useful: picks}
}

// updatePeerLocked records that a peer has responded or gone down. It is called after the peer's items
// have been counted.
func (h *hedgedItems[P, T]) updatePeerLocked(l *leg[P, results[T]]) {
	p := &h.peers[l.member]
	p.down = p.down || l.status == unavailable
	if l.spare {
		return
	}
	p.awaited--
	if p.awaited == 0 {
		h.group.engine.Await(h.key, l.id, false)
	}
	if l.failure != nil && !p.recorded {
		p.recorded = true
		h.group.engine.Record(h.key, l.id, l.failure)
	}
	if h.recording {
		h.tallySuccessesLocked()
	}
}

// replaceLocked is called after a response that has not decided the call. Each open item that
// failed in that response is sent to its next peers.
func (h *hedgedItems[P, T]) replaceLocked(l *leg[P, results[T]]) {
	for nth, index := range l.load.items {
		it, at := &h.items[index], l.load.replicas[nth]
		if r := &h.replicas[at]; it.state == itemOpen && r.failed && h.legAt(r.leg) == l {
			reliedOn := r.queued == neededQueue || r.queued == hedgeQueue && !l.spare
			h.enqueueItem(index, h.sparesOf(it, neededQueue).takeReplacements(at-it.first, reliedOn), neededQueue)
		}
	}
	h.sendReplacementsLocked()
}

// tallySuccessesLocked records the successes of peers in the list's tally. The first failure of each peer
// is recorded by updatePeerLocked.
//
// A peer may get several RPCs, and the list does not accept a failure from a peer after a success.
// Successes are therefore recorded only at the verdict, or when the list is about to time the call
// out.
func (h *hedgedItems[P, T]) tallySuccessesLocked() {
	h.recording = true
	for i := range h.peers {
		p := &h.peers[i]
		if !p.recorded && p.rpcs > p.awaited && (p.awaited == 0 || h.decidedByPeer()) {
			p.recorded = true
			h.group.engine.Record(h.key, h.legs[i].id, nil)
		}
	}
}

// markUsedLocked marks the RPCs that are part of some item's quorum.
func (h *hedgedItems[P, T]) markUsedLocked() {
	for _, l := range h.splitLegs {
		for nth, index := range l.load.items {
			it := &h.items[index]
			l.used = l.used || h.used(it, l.load.replicas[nth]-it.first)
		}
	}
}
