// Package store holds the entries of one shard: their memory, their lookup by key or in key order,
// and their deadlines. It takes no lock and reads no clock.
//
// Values are stored in pages, and no index contains pointers. A million values are therefore cheap
// for the garbage collector. Inserting a value allocates only if the store grows and its pool is
// empty.
package store

import (
	"iter"
	"math/bits"
)

// Ref refers to a value until it is removed, or moved by [Store.Compact] or [Store.Detach].
type Ref uint32

// ID distinguishes a value of a hashed store from later values with the same key. Unlike a Ref, an
// ID stays valid after [Store.Compact].
type ID uint64

// Store holds values, each with a key and a time at which it is due. With only Pool set it is an
// empty hashed store, which supports [Store.Find]. [Store.OrderBy] makes it an ordered store.
type Store[K comparable, V any] struct {
	len, capacity uint32
	lowWater      uint32       // see Sparse
	unmigrated    uint32       // see table
	ring, ringLen uint32       // the page to fill next, and how many have a free slot
	table         table        // nil in an ordered store
	pages         []page[K, V] // see pages.go
	bounds        []int64      // see deadlines.go
	inserted      uint64       // source of IDs
	order         *order[K, V] // see order.go; nil in a hashed store
	oldTable      table        // nil unless the table is being resized

	Pool *Pool[K, V]
}

type slot[K comparable, V any] struct {
	key   K
	value V
	due   int64
	id    ID // hashed: the hash above a sequence number; ordered: a sequence number
}

// Len returns the number of values.
func (s *Store[K, V]) Len() int { return int(s.len) }

// At returns a value and its key. The pointer is valid until the next Compact or Detach.
func (s *Store[K, V]) At(r Ref) (K, *V) {
	at := s.slot(r)
	return at.key, &at.value
}

// Value returns a value. The pointer is valid until the next Compact or Detach.
func (s *Store[K, V]) Value(r Ref) *V { return &s.slot(r).value }

// Insert adds a zero value for the caller to fill in. An ordered store ignores hash.
func (s *Store[K, V]) Insert(key K, hash uint32, due int64) (Ref, *V) {
	if s.unmigrated > 0 {
		s.migrate(migrationStep)
	}
	r, at := s.takeSlot()
	s.len++
	s.inserted++
	at.key, at.due = key, due
	s.lowerBounds(r, due)
	if s.order != nil {
		at.id = ID(s.inserted)
		s.order.queue.Insert(s.order, uint32(r), s.order.position(key))
	} else {
		at.id = ID(hash)<<32 | ID(uint32(s.inserted))
		s.tableOf(r).add(cell(at.id, r))
	}
	return r, &at.value
}

// Remove removes a value. No other value moves.
func (s *Store[K, V]) Remove(r Ref) {
	if s.unmigrated > 0 {
		s.migrate(migrationStep)
	}
	at := s.freeSlot(r)
	if s.order != nil {
		s.order.queue.Remove(s.order, uint32(r))
	} else {
		s.tableOf(r).remove(cell(at.id, r))
	}
	*at = slot[K, V]{}
	s.len--
}

// All yields every value. The loop may remove the value that it is given.
//
// All visits runs of pages in scattered order. Values are often stored sorted by age, in either
// direction. In page order, a search for the oldest values could find an older one at each step.
func (s *Store[K, V]) All() iter.Seq2[Ref, *V] {
	const run = 16 // pages
	return func(yield func(Ref, *V) bool) {
		pages := uint32(len(s.pages))
		width := bits.Len32(pages / run)
		for n := range uint32(1) << width {
			first := bits.Reverse32(n) >> (32 - width) * run
			for i := first; i < min(first+run, pages); i++ {
				p := s.pages[i]
				for j := range members(p.used()) {
					if !yield(Ref(i*pageSize+j), &p.slots[j].value) {
						return
					}
				}
			}
		}
	}
}
