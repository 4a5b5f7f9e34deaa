package store

import "github.com/waitlist-go/waitlist/internal/pqueue"

// order sorts the values of an ordered store by the position of their keys, and equal ones by
// insertion.
type order[K comparable, V any] struct {
	store    *Store[K, V]
	position func(K) uint64
	queue    pqueue.Queue
}

// Position implements [pqueue.Source].
func (o *order[K, V]) Position(r uint32) (at, rank uint64) {
	slot := o.store.slot(Ref(r))
	return o.position(slot.key), uint64(slot.id)
}

// OrderBy makes an unused store an ordered one, which supports [Store.First] and [Store.From] and
// allows repeated keys. The store must not be copied afterwards.
func (s *Store[K, V]) OrderBy(position func(K) uint64) {
	s.order = &order[K, V]{store: s, position: position}
}

// Ordered reports whether [Store.OrderBy] has been called.
func (s *Store[K, V]) Ordered() bool { return s.order != nil }

// First returns the first value and its key. The store must not be empty.
func (s *Store[K, V]) First() (Ref, K) {
	r := Ref(s.order.queue.First(s.order))
	return r, s.slot(r).key
}

// From calls visit for each value at or beyond a position, in order. visit may remove its value.
func (s *Store[K, V]) From(position uint64, visit func(Ref)) {
	s.order.queue.From(s.order, position, func(r uint32) { visit(Ref(r)) })
}
