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

// anyItem is the kind to send from if the items need not be queued. Every item is that urgent.
const anyItem = noQueue

func (k queueKind) asUrgentAs(other queueKind) bool { return k >= other }

// queueExtent says where to find the items of one queue of a peer. A queue is not stored as a list:
// an item is put on it by setting replica.queued. Its items are those so marked among the first end
// items of the peer's load, so they stay in ascending order.
//
// len is only an upper bound of their number, because an item that is decided leaves the queue
// without updating len.
type queueExtent struct{ end, len int }

// peerState is the state of one peer in a hedged Gather.
type peerState struct {
	// Candidate points into hedging.order, or is nil if the call cannot use the peer. Its Avoided
	// is set if any item avoids the peer.
	*adaptive.Candidate

	queues  [neededQueue + 1]queueExtent // by kind
	rpcs    int                          // started so far
	awaited int                          // those of the RPCs whose response has not been counted
	down    bool
	tallied bool // the list's tally has a success or a failure of the peer
}

// sendable reports whether the nth item of peer i can be sent from a queue of that kind.
func (h *hedgedItems[P, T]) sendable(i, nth int, kind queueKind) bool {
	it, r := &h.items[h.loads[i].items[nth]], &h.replicas[h.loads[i].replicas[nth]]
	unsent := int(r.leg) == i // the peer's original leg still holds the replica
	return unsent && r.queued.asUrgentAs(kind) && it.state == itemOpen && !h.peers[i].down
}

// peersWithItems returns the peers with a sendable item on that queue, or nil if there are none.
// It also trims the items that are no longer sendable off the end of each queue.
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
		// The peer may never respond, so bound the wait, and leave most of the time to the RPC.
		wait := min(h.hedging.delay, h.timeLeft(h.elapsed())/16)
		h.after(wait, func() { h.sendLocked(h.peersWithItems(neededQueue), AttemptReplacement) })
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
		if !peers.has(int32(i)) {
			continue
		}
		if p := &h.peers[i]; p.rpcs == maxRPCs-1 {
			// This is the peer's last RPC, so it takes all open and unsent items, queued or not.
			all := len(h.loads[i].items)
			h.callLocked(i, queueExtent{end: all, len: all}, anyItem, why)
		} else {
			h.callLocked(i, p.queues[kind], kind, why)
			p.queues[kind] = queueExtent{}
		}
	}
}

// callLocked splits a leg off the original leg of peer i, with the sendable items of a queue, and
// makes the RPC of the new leg. There must be at least one such item.
func (h *hedgedItems[P, T]) callLocked(i int, q queueExtent, kind queueKind, why Attempt) {
	original := &h.legs[i]
	l := &leg[P, results[T]]{
		name: original.name, id: original.id, record: original.record, peer: original.peer,
		split: true, probe: why == AttemptProbe,
		load: &load{items: make([]int, 0, q.len), replicas: make([]int32, 0, q.len)},
	}
	legIndex := int32(len(h.legs) + len(h.splitLegs))
	h.splitLegs = append(h.splitLegs, l)
	for nth, at := range original.load.replicas[:q.end] {
		if h.sendable(i, nth, kind) {
			h.replicas[at].leg, h.replicas[at].nth = legIndex, int32(len(l.load.items))
			l.load.add(original.load.items[nth], at)
		}
	}
	l.smaller = int32(min(h.usual, len(original.load.items)) / len(l.load.items))
	h.peers[i].rpcs++
	h.peers[i].awaited++
	if why == AttemptHedge || why == AttemptReplacement {
		l.calledAt = h.elapsed()
		h.group.engine.Await(h.key, l.id, true)
	}
	h.enqueueLocked(l, why)
}
