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
// Every RPC is an element of flight.later. An element of flight.peers is never called, and stands
// for the peer itself. Its member field is its index in flight.peers, and its load is all the items
// that name the peer.
type hedgedItems[P comparable, T any] struct {
	*itemized[P, T]
	hedging   hedging
	lanes     []lane  // by peer
	due       []int32 // the items that get another peer at the next tick
	usual     int     // the mean number of items in the first RPCs
	trial     bool    // see adaptive.Rank
	spares    spares  // of one item at a time
	recording bool    // see recordLocked
}

// holdBack queues the items for their first peers, and returns the peers that will be called.
func (m *itemized[P, T]) holdBack(delay time.Duration) (called set) {
	h := &hedgedItems[P, T]{itemized: m, lanes: make([]lane, len(m.peers)), due: make([]int32, 0, m.open)}
	h.hedging = hedging{planner: h, delay: delay, order: make([]adaptive.Candidate, 0, len(m.peers))}
	m.hedged, m.flight.hedging = h, &h.hedging
	for i := range m.peers {
		p := &m.peers[i]
		p.member = int32(i)
		if !p.spare && !p.skipped {
			h.hedging.order = append(h.hedging.order, adaptive.Candidate{Peer: p.member, Member: p.member})
			p.spare, h.lanes[i].Candidate = true, &h.hedging.order[len(h.hedging.order)-1]
		}
	}
	if m.adaptive {
		m.rank()
	}
	for index := range m.items {
		if it := &m.items[index]; it.state == itemOpen {
			s := h.sparesOf(it, needed)
			for _, c := range s.order {
				h.lanes[c.Peer].Avoided = h.lanes[c.Peer].Avoided || c.Avoided
			}
			h.choose(index, s.first(m.adaptive || len(m.shapes[it.shape].zoneOf) > 0), needed)
		}
	}
	called = h.waiting(needed)
	for i := range h.lanes {
		h.usual += h.lanes[i].queues[needed].len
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
		if p, items := &h.peers[c.Peer], 1; p.probe {
			if c.Serving {
				items = min(h.usual, len(p.load.items))
			}
			h.callLocked(int(c.Peer), queue{items, items}, anyItem, AttemptProbe)
		}
	}
	h.sendLocked(h.waiting(needed), AttemptFirst)
	h.armHedgeLocked(0)
	if timeout := h.group.timeout; timeout != waitlist.Forever {
		h.after(timeout-timeout/8, h.recordLocked)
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
		p := h.at(r.rpc)
		if !p.skipped {
			s.order = append(s.order, adaptive.Candidate{Peer: p.member, Member: int32(member), Cost: h.lanes[p.member].Cost})
		}
		if r.arrival == 0 && p.rpc == notCalled && r.queued < kind {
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

// choose puts an item on the queues of the given members. If the item still has a spare afterwards,
// the next tick visits the item again.
func (h *hedgedItems[P, T]) choose(index int, members set, kind queueKind) {
	it := &h.items[index]
	for member := range it.size {
		if r := &h.replicas[it.first+member]; members.has(member) {
			q := &h.lanes[r.rpc].queues[kind]
			r.queued, q.len, q.end = kind, q.len+1, max(q.end, int(r.nth)+1)
		}
	}
	if !it.due && members.len() > 0 && h.spares.spare.remove(members).len() > 0 {
		it.due, h.due = true, append(h.due, int32(index))
	}
}

// planHedgeLocked queues a hedge for each item that is due. A hedge that was denied stays on its
// queue. At the next tick it counts as late, like a hedge that was sent, so the item moves on to
// its next peer.
func (h *hedgedItems[P, T]) planHedgeLocked() (picks, spares set) {
	due := h.due
	h.due = h.due[:0] // each item adds at most itself
	for _, index := range due {
		it := &h.items[index]
		it.due = false
		if it.state == itemOpen {
			s := h.sparesOf(it, hedged)
			h.choose(int(index), s.backups(s.awaited), hedged)
		}
	}
	return h.waiting(hedged), nil
}

// heardLocked records that a peer has responded or gone down. It is called after the peer's items
// have been counted.
func (h *hedgedItems[P, T]) heardLocked(p *peer[P, results[T]]) {
	l := &h.lanes[p.member]
	l.down = l.down || p.status == unavailable
	if p.spare {
		return
	}
	l.unheard--
	if l.unheard == 0 {
		h.group.engine.Await(h.key, p.id, false)
	}
	if p.failure != nil && !l.recorded {
		l.recorded = true
		h.group.engine.Record(h.key, p.id, p.failure)
	}
	if h.recording {
		h.recordLocked()
	}
}

// replaceLocked is called after a response that has not decided the call. Each open item that
// failed in that response is sent to its next peers.
func (h *hedgedItems[P, T]) replaceLocked(p *peer[P, results[T]]) {
	for nth, index := range p.load.items {
		it, at := &h.items[index], p.load.replicas[nth]
		if r := &h.replicas[at]; it.state == itemOpen && r.failed && h.at(r.rpc) == p {
			reliedOn := r.queued == needed || r.queued == hedged && !p.spare
			h.choose(index, h.sparesOf(it, needed).replacements(at-it.first, reliedOn), needed)
		}
	}
	h.sendReplacementsLocked()
}

// recordLocked records the successes of peers in the list's tally. The first failure of each peer
// is recorded by heardLocked.
//
// A peer may get several RPCs, and the list does not accept a failure from a peer after a success.
// Successes are therefore recorded only at the verdict, or when the list is about to time the call
// out.
func (h *hedgedItems[P, T]) recordLocked() {
	h.recording = true
	for i := range h.lanes {
		l := &h.lanes[i]
		if !l.recorded && l.rpcs > l.unheard && (l.unheard == 0 || h.decider != 0) {
			l.recorded = true
			h.group.engine.Record(h.key, h.peers[i].id, nil)
		}
	}
}

// markUsedLocked marks the RPCs that are part of some item's quorum.
func (h *hedgedItems[P, T]) markUsedLocked() {
	for _, p := range h.later {
		for nth, index := range p.load.items {
			it := &h.items[index]
			p.used = p.used || h.used(it, p.load.replicas[nth]-it.first)
		}
	}
}
