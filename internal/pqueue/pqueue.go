// Package pqueue keeps slots in order of a 64-bit position, such as a log index. It is plain
// data: it takes no lock and knows no clock.
package pqueue

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist/internal/slicepool"
)

// Source tells the positions of the slots of a [Queue]. The position of a slot must not change
// while the slot is in the queue.
type Source interface {
	// Position returns the position of a slot, and its rank among the slots that share it.
	// Slots that are inserted later must have a higher rank, or the order of equals is
	// undefined.
	Position(slot uint32) (at, rank uint64)
}

// Queue is a priority queue of slots, ordered by position and then by rank. The zero value is
// empty.
//
// Log indexes nearly always arrive in order. Those slots form a linked list, where every operation
// is O(1). A slot that arrives out of order goes into a heap, at O(log n).
type Queue struct {
	head, tail uint32   // first and last of the list, as slot+1; 0: empty
	bound      uint64   // no slot of the list lies beyond it; saves most calls of Position
	heap       []uint32 // see heap.go
	links      []link   // by slot; undefined for slots that are not in the queue
}

// link holds the neighbours of a slot in the list, as slot+1. For a slot in the heap, next is
// heaped, and prev is its index in the heap.
type link struct{ prev, next uint32 }

const heaped = ^uint32(0)

var (
	linkPool slicepool.Pool[link]
	heapPool slicepool.Pool[uint32]
)

func (a *Queue) link(slot uint32) *link { return &a.links[slot] }

func before(src Source, x, y uint32) bool { return positionOf(src, x).before(positionOf(src, y)) }

// Insert adds a slot, whose position is at. [Queue.Resize] must have made room for it.
func (a *Queue) Insert(src Source, slot uint32, at uint64) {
	if a.tail != 0 && a.bound > at && a.heapInstead(src, slot, at) {
		return
	}
	a.bound = at
	*a.link(slot) = link{prev: a.tail}
	if a.tail == 0 {
		a.head = slot + 1
	} else {
		a.link(a.tail - 1).next = slot + 1
	}
	a.tail = slot + 1
}

// heapInstead puts a slot into the heap if the slot does not belong at the end of the list, and
// reports whether it did.
//
// If only the last slot of the list is beyond the new slot, that last slot moves to the heap
// instead, and heapInstead reports false. Without this exception, one distant index would send all
// nearer indexes to the heap.
func (a *Queue) heapInstead(src Source, slot uint32, at uint64) bool {
	last := a.tail - 1
	if lastAt, _ := src.Position(last); lastAt <= at {
		return false
	}
	if second := a.link(last).prev; second != 0 {
		if secondAt, _ := src.Position(second - 1); secondAt > at {
			a.push(src, slot)
			return true
		}
	}
	a.unlink(last)
	a.push(src, last)
	return false
}

// Remove takes a slot out of the queue, which must hold it.
func (a *Queue) Remove(src Source, slot uint32) {
	n := a.link(slot)
	if n.next != heaped {
		a.unlink(slot)
		return
	}
	a.pull(src, n.prev)
}

func (a *Queue) unlink(slot uint32) {
	n := a.link(slot)
	if n.prev == 0 {
		a.head = n.next
	} else {
		a.link(n.prev - 1).next = n.next
	}
	if n.next == 0 {
		a.tail = n.prev
	} else {
		a.link(n.next - 1).prev = n.prev
	}
}

// Rename gives a slot of the queue another number: the entry has moved from one slot to another.
func (a *Queue) Rename(from, to uint32) {
	if n := *a.link(from); n.next == heaped {
		a.set(n.prev, to)
	} else {
		a.linkBetween(to, n)
	}
}

// linkBetween puts a slot into the list, between the two neighbours that n names.
func (a *Queue) linkBetween(slot uint32, n link) {
	*a.link(slot) = n
	if n.prev == 0 {
		a.head = slot + 1
	} else {
		a.link(n.prev - 1).next = slot + 1
	}
	if n.next == 0 {
		a.tail = slot + 1
	} else {
		a.link(n.next - 1).prev = slot + 1
	}
}

// First returns the slot that comes first. The queue must not be empty.
func (a *Queue) First(src Source) (slot uint32) {
	if a.head != 0 && (len(a.heap) == 0 || before(src, a.head-1, a.heap[0])) {
		return a.head - 1
	}
	return a.heap[0]
}

// From calls visit for each slot at or beyond a position, in order. visit may remove its slot. The
// cost grows with the number of those slots, and only those that arrived out of order are sorted.
func (a *Queue) From(src Source, at uint64, visit func(slot uint32)) {
	a.moveToList(src, at)
	for next := a.searchList(src, at); next != 0; {
		slot := next - 1
		next = a.link(slot).next
		visit(slot)
	}
}

// searchList returns the list's first slot at or beyond a position, as slot+1, or 0 if there is
// none.
func (a *Queue) searchList(src Source, at uint64) (first uint32) {
	if a.head != 0 && positionOf(src, a.head-1).at >= at { // the whole list, so skip the walk
		return a.head
	}
	for prev := a.tail; prev != 0 && positionOf(src, prev-1).at >= at; prev = a.link(prev - 1).prev {
		first = prev
	}
	return first
}

// moveToList moves the heap's slots at or beyond a position to their places in the list.
func (a *Queue) moveToList(src Source, at uint64) {
	if len(a.heap) == 0 {
		return
	}
	// Sort copies of the positions, since each call of src.Position is likely to miss the cache.
	type positionedSlot struct {
		position
		slot uint32
	}
	slots := a.appendFrom(src, nil, 0, at)
	moved := make([]positionedSlot, len(slots))
	for i, slot := range slots {
		moved[i] = positionedSlot{positionOf(src, slot), slot}
		a.Remove(src, slot)
	}
	slices.SortFunc(moved, func(x, y positionedSlot) int {
		if x.at != y.at {
			return cmp.Compare(x.at, y.at)
		}
		return cmp.Compare(x.rank, y.rank)
	})

	// Merge from the end, so that the part of the list before the position is not walked.
	prev, next := a.tail, uint32(0)
	for _, m := range slices.Backward(moved) {
		for prev != 0 && m.before(positionOf(src, prev-1)) {
			prev, next = a.link(prev-1).prev, prev
		}
		a.linkBetween(m.slot, link{prev, next})
		a.bound = max(a.bound, m.at)
		next = m.slot + 1
	}
}

// Resize makes room for the slots below n. The queue must hold no slot from n up.
func (a *Queue) Resize(n int) { a.links = linkPool.Resize(a.links, n) }
