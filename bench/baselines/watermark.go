package baselines

import (
	"sync"

	"github.com/tidwall/btree"
)

// Watermark parks requests until a mark, initially 0, reaches their index. It has no timeouts,
// holds one request per index, and does not order the callbacks of concurrent calls.
type Watermark struct {
	mu      sync.Mutex
	mark    uint64
	pending priorityQueue
}

type indexed struct {
	index uint64
	done  Done
}

type priorityQueue interface {
	push(indexed)
	// popThrough removes the lowest index, unless that is above mark.
	popThrough(mark uint64) (indexed, bool)
}

// NewHeapWatermark returns a Watermark on a hand-written binary heap.
func NewHeapWatermark() *Watermark { return &Watermark{pending: new(heapQueue)} }

// NewBTreeWatermark returns a Watermark on tidwall/btree.
func NewBTreeWatermark() *Watermark { return &Watermark{pending: new(treeQueue)} }

// Add parks a request, or completes it if the mark has reached index.
func (w *Watermark) Add(index uint64, done Done) {
	w.mu.Lock()
	reached := index <= w.mark
	if !reached {
		w.pending.push(indexed{index, done})
	}
	w.mu.Unlock()
	if reached {
		done(index, true)
	}
}

// Advance raises the mark and completes the requests up to it, in order.
func (w *Watermark) Advance(to uint64) {
	ready := make([]indexed, 0, 4)
	w.mu.Lock()
	w.mark = max(w.mark, to)
	for r, ok := w.pending.popThrough(to); ok; r, ok = w.pending.popThrough(to) {
		ready = append(ready, r)
	}
	w.mu.Unlock()
	for _, r := range ready {
		r.done(r.index, true)
	}
}

type treeQueue struct{ tree btree.Map[uint64, Done] }

// Load is Set with a fast path for ascending keys.
func (q *treeQueue) push(r indexed) { q.tree.Load(r.index, r.done) }

func (q *treeQueue) popThrough(mark uint64) (indexed, bool) {
	if index, _, ok := q.tree.Min(); !ok || index > mark {
		return indexed{}, false
	}
	index, done, _ := q.tree.PopMin()
	return indexed{index, done}, true
}

// heapQueue avoids container/heap, which would box each element.
type heapQueue []indexed

func (q *heapQueue) push(r indexed) {
	h := append(*q, r)
	i := len(h) - 1
	for ; i > 0 && r.index < h[(i-1)/2].index; i = (i - 1) / 2 {
		h[i] = h[(i-1)/2]
	}
	h[i], *q = r, h
}

func (q *heapQueue) popThrough(mark uint64) (indexed, bool) {
	h := *q
	if len(h) == 0 || h[0].index > mark {
		return indexed{}, false
	}
	lowest, last, i := h[0], len(h)-1, 0
	for child := 1; child < last; child = 2*i + 1 {
		if h[child+1].index < h[child].index {
			child++
		}
		if h[last].index <= h[child].index {
			break
		}
		h[i], i = h[child], child
	}
	h[i] = h[last]
	h[last], *q = indexed{}, h[:last]
	return lowest, true
}
