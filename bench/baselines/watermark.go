package baselines

import (
	"math"
	"sync"
	"time"

	"github.com/tidwall/btree"
)

// Watermark parks requests until a mark, initially 0, reaches their index. It has timeouts,
// holds one request per index, and does not order the callbacks of concurrent calls.
type Watermark struct {
	now     Clock
	timeout time.Duration
	buffers sync.Pool // of *[]indexed

	mu      sync.Mutex
	mark    uint64
	pending priorityQueue
}

type indexed struct {
	index    uint64
	done     Done
	deadline time.Duration
}

type priorityQueue interface {
	push(indexed)
	// popThrough removes the lowest index, unless that is above mark.
	popThrough(mark uint64) (indexed, bool)
	each(visit func(indexed))
}

// NewHeapWatermark returns a Watermark on a hand-written binary heap.
func NewHeapWatermark(now Clock, timeout time.Duration) *Watermark {
	return &Watermark{now: now, timeout: timeout, pending: new(heapQueue)}
}

// NewBTreeWatermark returns a Watermark on tidwall/btree.
func NewBTreeWatermark(now Clock, timeout time.Duration) *Watermark {
	return &Watermark{now: now, timeout: timeout, pending: new(treeQueue)}
}

// Add parks a request, or completes it if the mark has reached index.
func (w *Watermark) Add(index uint64, done Done) {
	deadline := w.now() + w.timeout
	w.mu.Lock()
	reached := index <= w.mark
	if !reached {
		w.pending.push(indexed{index, done, deadline})
	}
	w.mu.Unlock()
	if reached {
		done(index, true)
	}
}

// Advance raises the mark and completes the requests up to it, in order.
func (w *Watermark) Advance(to uint64) {
	buffer, _ := w.buffers.Get().(*[]indexed)
	if buffer == nil {
		buffer = new([]indexed)
	}
	ready := *buffer
	w.mu.Lock()
	w.mark = max(w.mark, to)
	for r, ok := w.pending.popThrough(to); ok; r, ok = w.pending.popThrough(to) {
		ready = append(ready, r)
	}
	w.mu.Unlock()
	for _, r := range ready {
		r.done(r.index, true)
	}
	clear(ready)
	*buffer = ready[:0]
	w.buffers.Put(buffer)
}

// Sweep scans all requests, and ends those that are due.
func (w *Watermark) Sweep() {
	now := w.now()
	var due, others []indexed
	w.mu.Lock()
	for r, ok := w.pending.popThrough(math.MaxUint64); ok; r, ok = w.pending.popThrough(math.MaxUint64) {
		if r.deadline <= now {
			due = append(due, r)
		} else {
			others = append(others, r)
		}
	}
	for _, r := range others {
		w.pending.push(r)
	}
	w.mu.Unlock()
	for _, r := range due {
		r.done(r.index, false)
	}
}

type treeQueue struct{ tree btree.Map[uint64, indexed] }

// Load is Set with a fast path for ascending keys.
func (q *treeQueue) push(r indexed) { q.tree.Load(r.index, r) }

func (q *treeQueue) popThrough(mark uint64) (indexed, bool) {
	if index, _, ok := q.tree.Min(); !ok || index > mark {
		return indexed{}, false
	}
	_, r, _ := q.tree.PopMin()
	return r, true
}

func (q *treeQueue) each(visit func(indexed)) {
	q.tree.Scan(func(_ uint64, r indexed) bool { visit(r); return true })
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

func (q *heapQueue) each(visit func(indexed)) {
	for _, r := range *q {
		visit(r)
	}
}
