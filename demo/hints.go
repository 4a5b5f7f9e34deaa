package main

import (
	"slices"
	"sync"
)

// hintBytes is how much memory the hints for one peer may take.
const hintBytes = 32 << 20

// hintWindow is how many hints are on their way to one peer at most.
const hintWindow = 1024

// hints are the writes that one peer has not acked in time: it was down or slow, or
// its answer was lost. The leader keeps them and sends them again until the peer
// has them. A peer that is down gets them when it returns.
type hints struct {
	limit int    // bytes
	keep  uint64 // older hints than so many ids are forgotten; 0: none are
	ready Signal // wakes the connection's pump

	mu      sync.Mutex
	pending map[uint64]op // not yet acked
	order   []uint64      // the ids in pending in order, and some that are no longer there
	sent    int           // order[:sent] has been sent since the last rewind
	bytes   int           // Invariant: the weight of all in pending
	moved   bool          // a hint was acked since repair last looked
	retry   backoff
	count   hintCount
}

// hintCount is what became of the hints for one peer.
type hintCount struct {
	written   int
	replayed  int // acked
	lost      int // not written for want of room
	forgotten int // older than what the run remembers
}

func newHints(limit, keep int, ready Signal) *hints {
	return &hints{limit: limit, keep: uint64(keep), ready: ready, pending: make(map[uint64]op)}
}

// write keeps a hint. It never blocks, since callbacks call it. The peer's
// connection takes it at once if there is one.
func (h *hints) write(o op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.weight() > h.limit-h.bytes {
		h.count.lost++
		return
	}
	h.count.written++
	h.pending[o.id] = o
	h.order = append(h.order, o.id)
	h.bytes += o.weight()
	for h.keep > 0 && len(h.order) > 0 && h.order[0]+h.keep <= o.id {
		if h.removeLocked(h.order[0]) {
			h.count.forgotten++
		}
		h.trimLocked()
	}
	h.ready.Notify()
}

func (h *hints) removeLocked(id uint64) bool {
	o, ok := h.pending[id]
	if ok {
		delete(h.pending, id)
		h.bytes -= o.weight()
	}
	return ok
}

// trimLocked cuts from the front of the order what is no longer pending.
func (h *hints) trimLocked() {
	for len(h.order) > 0 {
		if _, ok := h.pending[h.order[0]]; ok {
			return
		}
		h.order = h.order[1:]
		h.sent = max(h.sent-1, 0)
	}
	h.order = nil
}

// next appends a frame of hints that have not been sent since the last rewind, if
// the window has room.
func (h *hints) next(buf []byte, batch int) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	var ops []op
	bytes := 0
	for ; h.sent < min(len(h.order), hintWindow) && len(ops) < batch; h.sent++ {
		o, ok := h.pending[h.order[h.sent]]
		if !ok {
			continue
		}
		if bytes += o.size(); len(ops) > 0 && bytes > maxBatchBytes {
			break
		}
		ops = append(ops, o)
	}
	if len(ops) == 0 {
		return buf
	}
	return appendOps(buf, kindHint, ops)
}

// acked removes the hints that the peer now holds. It may hear of one twice.
func (h *hints) acked(ids []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range ids {
		if h.removeLocked(id) {
			h.count.replayed++
			h.moved = true
		}
	}
	h.trimLocked()
	h.ready.Notify() // there may be room again
}

// rewind has all hints sent again that are not acked, on a new connection.
func (h *hints) rewind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retry = backoff{}
	h.rewindLocked()
}

func (h *hints) rewindLocked() {
	h.order = slices.DeleteFunc(h.order, func(id uint64) bool {
		_, ok := h.pending[id]
		return !ok
	})
	h.sent = 0
	h.ready.Notify()
}

// repair is called once an interval. It has the hints sent again if none was
// acked for one or more: they and their acks get lost like everything else.
func (h *hints) repair() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.retry.due(h.moved || len(h.pending) == 0) {
		h.rewindLocked()
	}
	h.moved = false
}

// left is how many are not acked.
func (h *hints) left() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.pending)
}

func (h *hints) counts() hintCount {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.count
}

// Bytes returns the memory that the pending hints hold.
func (h *hints) Bytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes
}
