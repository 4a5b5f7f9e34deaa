package store

import "math/bits"

// Detached holds values that have left a store, in the memory that they had there.
type Detached[K comparable, V any] struct {
	Len   int          // as of Detach
	slots []slot[K, V] // of the current page
	rest  uint64       // which of them are still to come
	pages []page[K, V]
}

// Detach removes and returns all eligible values that are due by now. It leaves those values in
// place, and moves the other values to new memory, calling moved as [Store.Compact] does.
//
// That is worthwhile only if many values are removed. Detach therefore does nothing unless a sample
// shows that a third of the values qualify. It also does nothing in an ordered store.
func (s *Store[K, V]) Detach(now int64, eligible func(*V) bool, moved func(*V, Ref)) Detached[K, V] {
	const samples = 32
	if s.order != nil || s.len == 0 {
		return Detached[K, V]{}
	}
	leaves := func(at *slot[K, V]) bool { return at.due <= now && eligible(&at.value) }
	hits := 0
	for i := range samples {
		p := &s.pages[len(s.pages)*i/samples]
		if j := i * pageSize / samples % len(p.slots); p.free&(1<<j) == 0 && leaves(&p.slots[j]) {
			hits++
		}
	}
	if 3*hits < samples {
		return Detached[K, V]{}
	}
	old := *s
	*s = Store[K, V]{Pool: old.Pool, inserted: old.inserted}
	s.startTable(2 * old.Len() / samples * (samples - hits))
	for i := range old.pages {
		p := &old.pages[i]
		for j := range members(p.used()) {
			if at := &p.slots[j]; !leaves(at) {
				to, v := s.Insert(at.key, uint32(at.id>>32), at.due)
				*v, s.slot(to).id = at.value, at.id
				*at = slot[K, V]{}
				p.free |= 1 << j
				moved(v, to)
			}
		}
		if p.used() == 0 {
			s.Pool.slots.Put(p.slots)
			p.slots = nil
		}
	}
	s.shrinkTable()
	return Detached[K, V]{Len: old.Len() - s.Len(), pages: old.pages}
}

// Next returns each value once, and then nil.
func (d *Detached[K, V]) Next() (key K, value *V) {
	for d.rest == 0 {
		if len(d.pages) == 0 {
			return key, nil
		}
		d.slots, d.rest = d.pages[0].slots, d.pages[0].used()
		d.pages[0].slots, d.pages = nil, d.pages[1:]
	}
	at := &d.slots[bits.TrailingZeros64(d.rest)]
	d.rest &= d.rest - 1
	return at.key, &at.value
}
