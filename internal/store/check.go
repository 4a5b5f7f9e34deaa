package store

import (
	"fmt"
	"reflect"
)

// Check returns the first invariant that does not hold. It is for tests.
func (s *Store[K, V]) Check() error {
	var free []uint32
	for r := s.free; len(free) < int(s.capacity-s.len); r = Ref(s.slot(r).id) {
		if at := s.slot(r); at.due != vacant || !reflect.ValueOf(slot[K, V]{key: at.key, value: at.value}).IsZero() {
			return fmt.Errorf("free slot %d holds %+v", r, *at)
		}
		free = append(free, uint32(r))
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
		return s.order.queue.Check(s.order, s.capacity, free...)
	}
	for _, c := range s.table {
		if c != 0 {
			values--
		}
	}
	if values != 0 {
		return fmt.Errorf("the table has %d cells without a value", -values)
	}
	return nil
}
