package store

import (
	"fmt"
	"reflect"
)

// Check returns the first invariant that does not hold. It is for tests.
func (s *Store[K, V]) Check() error {
	free, err := s.checkPages()
	if err != nil {
		return err
	}
	values, leaves := 0, len(s.bounds)/2
	for r, v := range s.All() {
		values++
		if bound := s.bounds[leaves+int(r/groupSize)]; s.Due(r) < bound {
			return fmt.Errorf("slot %d is due at %d, before its bound %d", r, s.Due(r), bound)
		}
		if _, found := s.FindID(s.ID(r)); s.order == nil && found != v {
			return fmt.Errorf("slot %d is not in the table", r)
		}
	}
	if values != s.Len() {
		return fmt.Errorf("%d values, but Len is %d", values, s.Len())
	}
	for i := 1; i < leaves; i++ {
		if s.bounds[i] != min(s.bounds[2*i], s.bounds[2*i+1]) {
			return fmt.Errorf("bound %d is not the least of its children", i)
		}
	}
	if s.order != nil {
		return s.order.queue.Check(s.order, uint32(len(s.pages)*pageSize), free...)
	}
	for _, c := range s.table {
		if c != 0 {
			values--
		}
	}
	for _, c := range s.oldTable {
		if c != 0 && (uint32(c)-1)/pageSize < s.unmigrated {
			values--
		}
	}
	if values != 0 {
		return fmt.Errorf("the table has %d cells without a value", -values)
	}
	return nil
}

// checkPages checks the free slots, which it returns, and the ring.
func (s *Store[K, V]) checkPages() (free []uint32, err error) {
	inRing := make([]bool, len(s.pages))
	for i, n := s.ring, s.ringLen; n > 0; i, n = s.pages[i].next, n-1 {
		if next := s.pages[i].next; s.pages[next].prev != i || (next == s.ring) != (n == 1) {
			return nil, fmt.Errorf("page %d is badly linked", i)
		}
		inRing[i] = true
	}
	for i, p := range s.pages {
		if inRing[i] == (p.free == 0) {
			return nil, fmt.Errorf("page %d has free slots %b, but in the ring is %v", i, p.free, inRing[i])
		}
		for j := range pageSize {
			if p.used()&(1<<j) != 0 {
				continue
			}
			if j < len(p.slots) && !reflect.ValueOf(&p.slots[j]).Elem().IsZero() {
				return nil, fmt.Errorf("free slot %d of page %d holds %+v", j, i, p.slots[j])
			}
			free = append(free, uint32(i*pageSize+j))
		}
	}
	return free, nil
}

// Shuffle moves every value as [Store.Compact] might. It is for tests.
func (s *Store[K, V]) Shuffle(moved func(*V, Ref)) {
	for r := range s.All() {
		moved(s.relocate(r))
		*s.freeSlot(r) = slot[K, V]{}
	}
}
