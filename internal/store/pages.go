package store

import (
	"iter"
	"math/bits"

	"github.com/waitlist-go/waitlist/internal/slicepool"
)

// A store grows and shrinks by one page at a time, at its end, so that no call moves many values.
// The pages that have a free slot form a ring. The first pages are short, so that a list with many
// shards stays small. As a result, some Refs are never used.

const (
	pageSize   = 64
	shortPages = 3 // each half as long as the next
	spareSlots = 6 // stay free after shrinking, or a fluctuating size would keep moving values
)

type page[K comparable, V any] struct {
	slots      []slot[K, V] // free slots are zero
	free       uint64       // a bit for each slot
	prev, next uint32       // in the ring, if any slot is free
}

// pageLen returns how many slots page i has.
func pageLen(i int) int { return pageSize >> max(0, shortPages-i) }

func (p *page[K, V]) used() uint64 { return (1<<len(p.slots) - 1) &^ p.free }

// members yields the positions of the bits in a set.
func members(set uint64) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for rest := set; rest != 0 && yield(uint32(bits.TrailingZeros64(rest))); {
			rest &= rest - 1
		}
	}
}

// Pool recycles the memory of any number of stores, so that a burst reuses the previous burst's
// memory. Memory that no store reuses is freed within two garbage collections. The zero value is
// ready to use.
type Pool[K comparable, V any] struct {
	slots  slicepool.Pool[slot[K, V]]
	pages  slicepool.Pool[page[K, V]]
	tables slicepool.Pool[uint64]
	bounds slicepool.Pool[int64]
}

func (s *Store[K, V]) slot(r Ref) *slot[K, V] { return &s.pages[r/pageSize].slots[r%pageSize] }

// takeSlot marks a free slot as used.
func (s *Store[K, V]) takeSlot() (Ref, *slot[K, V]) {
	if s.ringLen == 0 {
		s.addPage()
	}
	i := s.ring
	p := &s.pages[i]
	j := uint32(bits.TrailingZeros64(p.free))
	p.free &= p.free - 1
	if p.free == 0 {
		s.leaveRing(i)
	}
	return Ref(i*pageSize + j), &p.slots[j]
}

// freeSlot marks a slot as free, and returns it for the caller to clear.
func (s *Store[K, V]) freeSlot(r Ref) *slot[K, V] {
	p := &s.pages[r/pageSize]
	if p.free == 0 {
		s.joinRing(uint32(r / pageSize))
	}
	p.free |= 1 << (r % pageSize)
	return &p.slots[r%pageSize]
}

// joinRing adds a page to the end of the ring, so that it is the last to be filled. While a peak
// drains in order, values then move to the first pages, and do not have to move again.
func (s *Store[K, V]) joinRing(i uint32) {
	p := &s.pages[i]
	s.ringLen++
	if s.ringLen == 1 {
		s.ring, p.prev = i, i
	}
	p.prev, p.next = s.pages[s.ring].prev, s.ring
	s.pages[p.prev].next, s.pages[p.next].prev = i, i
}

func (s *Store[K, V]) leaveRing(i uint32) {
	p := &s.pages[i]
	s.pages[p.prev].next, s.pages[p.next].prev = p.next, p.prev
	s.ringLen--
	if s.ring == i {
		s.ring = p.next
	}
}

func (s *Store[K, V]) addPage() {
	n := len(s.pages)
	if n == cap(s.pages) {
		s.resizeIndexes(n + 1)
	}
	size := pageLen(n)
	s.capacity += uint32(size)
	s.growTable() // first, since the old table has no room for the new page
	s.pages = append(s.pages, page[K, V]{slots: s.Pool.slots.Get(size), free: 1<<size - 1})
	s.joinRing(uint32(n))
	s.setLowWater()
}

func (s *Store[K, V]) setLowWater() {
	withoutLast := s.capacity - uint32(len(s.pages[len(s.pages)-1].slots))
	s.lowWater = min(s.capacity/2, max(withoutLast, spareSlots)-spareSlots)
}

// Sparse reports whether it is time to call [Store.Compact]. That is so if the store is less than
// half full, and would still have spareSlots free slots without its last page.
func (s *Store[K, V]) Sparse() bool { return s.len < s.lowWater }

// Compact frees pages until the store is no longer sparse. After a single removal, it frees one
// page. It calls moved with each value whose Ref changes.
func (s *Store[K, V]) Compact(moved func(*V, Ref)) {
	before := len(s.pages)
	for s.Sparse() {
		last := uint32(len(s.pages) - 1)
		p := s.pages[last]
		if p.free != 0 {
			s.leaveRing(last)
		}
		for j := range members(p.used()) {
			moved(s.relocate(Ref(last*pageSize + j)))
			p.slots[j] = slot[K, V]{}
		}
		s.Pool.slots.Put(p.slots)
		s.pages[last], s.pages = page[K, V]{}, s.pages[:last]
		s.unmigrated = min(s.unmigrated, last)
		s.capacity -= uint32(len(p.slots))
		s.setLowWater()
	}
	if len(s.pages) < cap(s.pages)/4 {
		s.resizeIndexes(len(s.pages))
	}
	s.shrinkTable()
	if s.oldTable != nil { // after a mass removal there may be no further calls
		s.migrate(before - len(s.pages))
	}
}

// relocate copies a value to a free slot, and points the indexes there.
func (s *Store[K, V]) relocate(from Ref) (*V, Ref) {
	to, at := s.takeSlot()
	*at = *s.slot(from)
	s.lowerBounds(to, at.due)
	if s.order != nil {
		s.order.queue.Rename(uint32(from), uint32(to))
	} else {
		s.tableOf(from).remove(cell(at.id, from))
		s.tableOf(to).add(cell(at.id, to))
	}
	return &at.value, to
}

// resizeIndexes gives all indexes but the table room for that many pages, rounded up to a power of
// two.
func (s *Store[K, V]) resizeIndexes(pages int) {
	old := s.pages
	s.pages = append(s.Pool.pages.Get(pages)[:0], old...)
	clear(old)
	s.Pool.pages.Put(old)
	s.resizeBounds()
	if s.order != nil {
		last := cap(s.pages) - 1
		s.order.queue.Resize(last*pageSize + pageLen(last))
	}
}
