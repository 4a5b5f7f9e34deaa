// Package store holds the entries of one shard: their memory, their lookup by key or in key order, and their
// deadlines. It takes no lock and reads no clock.
//
// Values lie in pages, and all indexes are free of pointers. So a million values are cheap for the garbage
// collector, and inserting one allocates only when the store grows.
package store

import (
	"iter"
	"math"
)

// Ref refers to a value until it is removed, or moved by [Store.Compact] or [Store.Detach].
type Ref uint32

// ID tells a value of a hashed store from later values with the same key. It outlasts [Store.Compact].
type ID uint64

// Store holds values, each with a key and a time at which it is due. The zero value is an empty hashed store, which
// supports [Store.Find]. [Store.OrderBy] makes it an ordered store.
type Store[K comparable, V any] struct {
	len, capacity uint32
	free          Ref            // head of the free list; valid while len < capacity
	lowWater      uint32         // see Sparse
	table         []uint64       // see table.go; nil in an ordered store
	first         []slot[K, V]   // the first page, which starts short to keep a list of many shards small
	bounds        []int64        // see deadlines.go
	inserted      uint64         // source of IDs
	order         *order[K, V]   // see order.go; nil in a hashed store
	pages         [][]slot[K, V] // the other pages
}

type slot[K comparable, V any] struct {
	key   K
	value V
	due   int64 // vacant in a free slot
	id    ID    // hashed: the hash above a sequence number; ordered: a sequence number; free: the next free slot
}

const (
	pageSize  = 64 // slots allocated together, so that growing never copies many values
	groupSize = 8  // slots that share a deadline bound; the capacity is a multiple of it

	vacant = math.MinInt64
)

func (s *Store[K, V]) slot(r Ref) *slot[K, V] {
	if uint(r) < uint(len(s.first)) {
		return &s.first[r]
	}
	return &s.pages[r/pageSize-1][r%pageSize]
}

// Len returns the number of values.
func (s *Store[K, V]) Len() int { return int(s.len) }

// At returns a value and its key. The pointer is valid until the next Insert, Compact or Detach.
func (s *Store[K, V]) At(r Ref) (K, *V) {
	at := s.slot(r)
	return at.key, &at.value
}

// Value returns a value. The pointer is valid until the next Insert, Compact or Detach.
func (s *Store[K, V]) Value(r Ref) *V { return &s.slot(r).value }

// Insert adds a zero value for the caller to fill in. An ordered store ignores hash.
func (s *Store[K, V]) Insert(key K, hash uint32, due int64) (Ref, *V) {
	if s.len == s.capacity {
		s.resize()
	}
	r := s.free
	at := s.slot(r)
	s.free = Ref(at.id)
	s.len++
	s.inserted++
	at.key, at.due = key, due
	s.lowerBounds(r, due)
	if s.order != nil {
		at.id = ID(s.inserted)
		s.order.queue.Insert(s.order, uint32(r), s.order.position(key))
	} else {
		at.id = ID(hash)<<32 | ID(uint32(s.inserted))
		s.index(cell(hash, r))
	}
	return r, &at.value
}

// Remove removes a value. No other value moves.
func (s *Store[K, V]) Remove(r Ref) {
	at := s.slot(r)
	if s.order != nil {
		s.order.queue.Remove(s.order, uint32(r))
	} else {
		s.unindex(cell(uint32(at.id>>32), r))
	}
	*at = slot[K, V]{}
	at.due, at.id, s.free = vacant, ID(s.free), r
	s.len--
}

// All yields every value. The loop may remove values.
func (s *Store[K, V]) All() iter.Seq2[Ref, *V] {
	return func(yield func(Ref, *V) bool) {
		for r := range Ref(s.capacity) {
			if at := s.slot(r); at.due != vacant && !yield(r, &at.value) {
				return
			}
		}
	}
}

// resize gives the store the least capacity that has a free slot. The slots in use must be the first ones.
func (s *Store[K, V]) resize() {
	if n := min(max(powerOfTwo(s.Len()+1), groupSize), pageSize); n != len(s.first) {
		first := make([]slot[K, V], n)
		copy(first, s.first)
		s.first = first
	}
	if n := s.Len() / pageSize; n > len(s.pages) {
		s.pages = append(s.pages, make([]slot[K, V], pageSize))
	} else if n < len(s.pages) {
		s.pages = append([][]slot[K, V](nil), s.pages[:n]...)
	}
	old := s.capacity
	s.free, s.capacity = Ref(s.len), uint32(len(s.first)+pageSize*len(s.pages))
	if s.lowWater = 0; s.capacity > 2*groupSize { // well below half, or a fluctuating size would keep allocating
		s.lowWater = max(1, (s.capacity-pageSize/2)/2)
	}
	for r := s.free; r < Ref(s.capacity); r++ {
		*s.slot(r) = slot[K, V]{due: vacant, id: ID(r + 1)}
	}
	if s.capacity < old || int(s.capacity/groupSize) > len(s.bounds)/2 {
		s.resizeBounds()
	}
	if s.order == nil && (s.capacity < old || 2*int(s.capacity) > len(s.table)) {
		s.resizeTable(s.capacity)
	} else if s.capacity < old {
		s.order.queue.Trim(s.capacity)
	}
}

// Sparse reports whether it is time for [Store.Compact].
func (s *Store[K, V]) Sparse() bool { return s.len < s.lowWater }

// Compact frees unused memory. It calls moved with each value whose Ref changes. Its cost is linear, and so O(1) for
// each removal if it is called only when the store is sparse.
func (s *Store[K, V]) Compact(moved func(*V, Ref)) {
	to := Ref(0)
	for from := Ref(s.len); from < Ref(s.capacity); from++ {
		at := s.slot(from)
		if at.due == vacant {
			continue
		}
		for s.slot(to).due != vacant {
			to++
		}
		*s.slot(to) = *at
		s.lowerBounds(to, at.due)
		if s.order != nil {
			s.order.queue.Rename(uint32(from), uint32(to))
		} else {
			hash := uint32(at.id >> 32)
			s.table[s.position(cell(hash, from))] = cell(hash, to)
		}
		moved(s.Value(to), to)
	}
	s.resize()
}
