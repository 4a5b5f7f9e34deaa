package cluster

import (
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// HintBytes is how much memory the hints for one peer may take.
const HintBytes = 32 << 20

// hintWindow is how many hints are in flight to one peer at most.
const hintWindow = 1024

// Hints are the writes that one peer has not acked in time: it was down or slow, or
// its ack was lost. The leader keeps them and sends them again until the peer
// has them. A peer that is down gets them when it returns.
type Hints struct {
	limit int         // bytes
	keep  uint64      // older hints than so many ids are forgotten; 0: none are
	ready wire.Signal // wakes the connection's pump

	mu      sync.Mutex
	pending map[uint64]wire.Op // not yet acked
	order   []uint64           // the ids in pending in order, and some that are no longer there
	sent    int                // order[:sent] has been sent since the last rewind
	bytes   int                // Invariant: the weight of all in pending
	moved   bool               // a hint was acked since Resend last looked
	retry   backoff
	count   HintCount
}

// HintCount is what became of the hints for one peer.
type HintCount struct {
	Written   int
	Replayed  int // acked
	Lost      int // not written for want of room
	Forgotten int // older than what the run remembers
}

func newHints(limit, keep int, ready wire.Signal) *Hints {
	return &Hints{limit: limit, keep: uint64(keep), ready: ready, pending: make(map[uint64]wire.Op)}
}

// Write keeps a hint. It never blocks, since callbacks call it. The peer's
// connection takes it at once if there is one.
func (h *Hints) Write(o wire.Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o.Weight() > h.limit-h.bytes {
		h.count.Lost++
		return
	}
	h.count.Written++
	h.pending[o.ID] = o
	h.order = append(h.order, o.ID)
	h.bytes += o.Weight()
	for h.keep > 0 && len(h.order) > 0 && h.order[0]+h.keep <= o.ID {
		if h.removeLocked(h.order[0]) {
			h.count.Forgotten++
		}
		h.trimLocked()
	}
	h.ready.Notify()
}

func (h *Hints) removeLocked(id uint64) bool {
	o, ok := h.pending[id]
	if ok {
		delete(h.pending, id)
		h.bytes -= o.Weight()
	}
	return ok
}

// trimLocked cuts from the front of the order what is no longer pending.
func (h *Hints) trimLocked() {
	for len(h.order) > 0 {
		if _, ok := h.pending[h.order[0]]; ok {
			return
		}
		h.order = h.order[1:]
		h.sent = max(h.sent-1, 0)
	}
	h.order = nil
}

// Next appends a frame of hints that have not been sent since the last rewind, if
// the window has room.
func (h *Hints) Next(buf []byte, batch int) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	var ops []wire.Op
	bytes := 0
	for ; h.sent < min(len(h.order), hintWindow) && len(ops) < batch; h.sent++ {
		o, ok := h.pending[h.order[h.sent]]
		if !ok {
			continue
		}
		if bytes += o.Size(); len(ops) > 0 && bytes > wire.MaxBatchBytes {
			break
		}
		ops = append(ops, o)
	}
	if len(ops) == 0 {
		return buf
	}
	return wire.AppendOps(buf, wire.KindHint, ops)
}

// Acked removes the hints that the peer now holds. It may hear of one twice.
func (h *Hints) Acked(ids []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range ids {
		if h.removeLocked(id) {
			h.count.Replayed++
			h.moved = true
		}
	}
	h.trimLocked()
	h.ready.Notify() // there may be room again
}

// Rewind has all hints sent again that are not acked, on a new connection.
func (h *Hints) Rewind() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.retry = backoff{}
	h.rewindLocked()
}

func (h *Hints) rewindLocked() {
	h.order = slices.DeleteFunc(h.order, func(id uint64) bool {
		_, ok := h.pending[id]
		return !ok
	})
	h.sent = 0
	h.ready.Notify()
}

// Resend is called once an interval. It has the hints sent again if none was
// acked for one or more: they and their acks get lost like everything else.
func (h *Hints) Resend() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.retry.due(h.moved || len(h.pending) == 0) {
		h.rewindLocked()
	}
	h.moved = false
}

// Len is how many are not acked.
func (h *Hints) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.pending)
}

func (h *Hints) Counts() HintCount {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.count
}

// Bytes returns the memory that the pending hints hold.
func (h *Hints) Bytes() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes
}
