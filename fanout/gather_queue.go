package fanout

import "github.com/waitlist-go/waitlist/internal/adaptive"

// This file turns the items that wait for a peer of a hedged Gather into RPCs.

const (
	// maxAwaited is the number of RPCs in flight to a peer at which further replacements for that
	// peer wait. Replacements that wait share one RPC.
	maxAwaited = 5
	// maxRPCs bounds the number of RPCs to a peer, even if they fail too fast to overlap. The last
	// RPC carries every item that may still need the peer.
	maxRPCs = 16
)

// queueKind is why an item waits for a peer, in order of urgency.
type queueKind uint8

const (
	noQueue     queueKind = iota // it is on no queue
	hedgeQueue                   // sent at a tick, if Adaptive admits it
	neededQueue                  // a first choice or a replacement
)

// queue describes the items that wait for a peer. It does not store them. The items are those among
// the first end items of the peer's load whose replicas are marked with the queue's kind, so they
// stay in ascending order.
//
// len is only an upper bound of their number, because an item that is decided leaves the queue
// without updating len.
type queue struct{ end, len int }

// peerState is the state of one peer in a hedged Gather.
type peerState struct {
	// Candidate points into hedging.order, or is nil if the call cannot use the peer. Its Avoided
	// is set if any item avoids the peer.
	*adaptive.Candidate

	queues        [neededQueue + 1]queue // by kind
	rpcs, awaited int
	down          bool
	recorded      bool
}

// sendable reports whether the nth item of peer i can be sent from a queue of that kind. The item
// must be open, queued with at least that urgency, and not yet sent to the peer. The peer must not
// be down.
func (h *hedgedItems[P, T]) sendable(i, nth int, kind queueKind) bool {
	r := &h.replicas[h.loads[i].replicas[nth]]
	return r.queued >= kind && int(r.leg) == i && h.items[h.loads[i].items[nth]].state == itemOpen && !h.peers[i].down
}

// peersWithItems returns the peers with a sendable item on that queue, or nil if there are none.
func (h *hedgedItems[P, T]) peersWithItems(kind queueKind) (peers set) {
	for i := range h.peers {
		q := &h.peers[i].queues[kind]
		for q.end > 0 && !h.sendable(i, q.end-1, kind) {
			q.end--
		}
		if q.end > 0 {
			if peers == nil {
				peers = newSet(len(h.peers))
			}
			peers.put(int32(i))
		}
	}
	return peers
}

// sendReplacementsLocked sends the queued replacements to each peer that has fewer than maxAwaited
// RPCs in flight. The other replacements are sent when their peer responds, or after a short time.
func (h *hedgedItems[P, T]) sendReplacementsLocked() {
	ready, held := h.peersWithItems(neededQueue), false
	for i := range int32(len(h.peers)) {
		if ready.has(i) && h.peers[i].awaited >= maxAwaited {
			ready.drop(i)
			held = true
		}
	}
	if held {
		h.after(min(h.hedging.delay, h.timeLeft(h.elapsed())/16), func() { h.sendLocked(h.peersWithItems(neededQueue), AttemptReplacement) })
	}
	h.sendLocked(ready, AttemptReplacement)
}

// sendLocked sends one RPC to each of these peers, with the items on the peer's queue.
func (h *hedgedItems[P, T]) sendLocked(peers set, why Attempt) {
	kind := neededQueue
	if why == AttemptHedge {
		kind = hedgeQueue
	}
	for i := range h.peers {
		if p, all := &h.peers[i], len(h.loads[i].items); peers.has(int32(i)) && p.rpcs == maxRPCs-1 {
			h.callLocked(i, queue{all, all}, noQueue, why)
		} else if peers.has(int32(i)) {
			h.callLocked(i, p.queues[kind], kind, why)
			p.queues[kind] = queue{}
		}
	}
}

// callLocked makes one RPC to peer i with the sendable items of a queue. There must be at least one
// such item.
func (h *hedgedItems[P, T]) callLocked(i int, q queue, kind queueKind, why Attempt) {
	of, p := &h.legs[i], &h.peers[i]
	l := &leg[P, results[T]]{name: of.name, id: of.id, record: of.record, member: of.member, split: true, probe: why == AttemptProbe}
	l.load = &load{items: make([]int, 0, q.len), replicas: make([]int32, 0, q.len)}
	for nth, at := range of.load.replicas[:q.end] {
		if h.sendable(i, nth, kind) {
			h.replicas[at].leg, h.replicas[at].nth = int32(len(h.legs)+len(h.splitLegs)), int32(len(l.load.items))
			l.load.add(of.load.items[nth], at)
		}
	}
	l.smaller = int32(min(h.usual, len(of.load.items)) / len(l.load.items))
	h.splitLegs = append(h.splitLegs, l)
	p.rpcs++
	p.awaited++
	if why == AttemptHedge || why == AttemptReplacement {
		l.calledAt = h.elapsed()
		h.group.engine.Await(h.key, l.id, true)
	}
	h.enqueueLocked(l, why)
}
