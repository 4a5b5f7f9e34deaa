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
	var detached [][]slot[K, V]
	var spare []slot[K, V] // an old page that has been emptied, and serves as the next new one
	for _, page := range append([][]slot[K, V]{old.first}, old.pages...) {
		emptied := true
		for i := range page {
			at := &page[i]
			if leaves(at) {
				emptied = false
			} else if at.due != vacant {
				if s.len == s.capacity && s.len >= pageSize && spare != nil {
					s.pages, spare = append(s.pages, spare), nil
					s.resize()
				}
				to, v := s.Insert(at.key, uint32(at.id>>32), at.due)
				*v, s.slot(to).id = at.value, at.id
				*at = slot[K, V]{due: vacant}
				moved(v, to)
			}
		}
		if emptied {
			spare = page
		} else {
			detached = append(detached, page)
		}
	}
	s.resizeTable(s.capacity)
	return Detached[K, V]{Len: old.Len() - s.Len(), pages: detached}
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
