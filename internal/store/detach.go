package store

// Detached holds values that have left a store, in the memory that they had there.
type Detached[K comparable, V any] struct {
	Len   int // as of Detach
	page  []slot[K, V]
	pages [][]slot[K, V]
}

// Detach removes all eligible values that are due by now, by moving the others to new memory as [Store.Compact] would.
// That pays only if it removes many: unless a sample finds a third of a hashed store to qualify, it does nothing.
func (s *Store[K, V]) Detach(now int64, eligible func(*V) bool, moved func(*V, Ref)) Detached[K, V] {
	const samples = 32
	leaves := func(at *slot[K, V]) bool { return at.due != vacant && at.due <= now && eligible(&at.value) }
	hits := 0
	for i := range min(samples, s.capacity) {
		if leaves(s.slot(Ref(s.capacity / samples * i))) {
			hits++
		}
	}
	if s.order != nil || 3*hits < samples {
		return Detached[K, V]{}
	}
	old := *s
	*s = Store[K, V]{inserted: old.inserted}
	s.resizeTable(old.len / samples * uint32(samples-hits))
	for from := range Ref(old.capacity) {
		if at := old.slot(from); at.due != vacant && !leaves(at) {
			to, v := s.Insert(at.key, uint32(at.id>>32), at.due)
			*v, s.slot(to).id = at.value, at.id
			*at = slot[K, V]{due: vacant}
			moved(v, to)
		}
	}
	s.resizeTable(s.capacity)
	return Detached[K, V]{old.Len() - s.Len(), old.first, old.pages}
}

// Next returns each value once, and then nil.
func (d *Detached[K, V]) Next() (key K, value *V) {
	for len(d.page) > 0 || len(d.pages) > 0 {
		if len(d.page) == 0 {
			d.page, d.pages[0], d.pages = d.pages[0], nil, d.pages[1:]
		}
		at := &d.page[0]
		if d.page = d.page[1:]; at.due != vacant {
			return at.key, &at.value
		}
	}
	return key, nil
}
