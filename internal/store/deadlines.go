package store

import "math"

// Most requests end long before their deadline, so deadlines are not kept sorted. Store.bounds is a
// binary tree in an array, with its root at 1 and a leaf for each group of slots.
//
// Invariant: no value is due before the leaf of its group, and each inner node is the least of its
// two children.
//
// An insertion usually only reads its leaf. A removal does not touch the tree, so the leaf may then
// be earlier than any value of its group. Sweep corrects such a leaf when it becomes the earliest
// leaf, which happens at most once for each removal.

const (
	groupSize     = 16
	groupsPerPage = pageSize / groupSize
)

// Never is the time of a value that is never due.
const Never = math.MaxInt64

// Due returns when a value is due.
func (s *Store[K, V]) Due(r Ref) int64 { return s.slot(r).due }

// SetDue changes when a value is due.
func (s *Store[K, V]) SetDue(r Ref, due int64) {
	s.slot(r).due = due
	s.lowerBounds(r, due)
}

func (s *Store[K, V]) lowerBounds(r Ref, due int64) {
	for i := uint(len(s.bounds))/2 + uint(r/groupSize); i > 0 && due < s.bounds[i]; i /= 2 {
		s.bounds[i] = due
	}
}

// Sweep calls expire for each value that is due by now. It repeats the call until expire has
// removed the value or given it a later time. Sweep stops after it has looked at about limit
// values. If done is true, no value is due any more, and next is exactly the time at which the next
// value is due.
func (s *Store[K, V]) Sweep(now int64, limit int, expire func(Ref)) (next int64, done bool) {
	for leaves := len(s.bounds) / 2; limit > 0; limit -= groupSize {
		if s.len == 0 || s.bounds[1] == Never {
			return Never, true
		}
		leaf := 1
		for leaf < leaves {
			leaf *= 2
			if s.bounds[leaf+1] < s.bounds[leaf] {
				leaf++
			}
		}
		next = s.sweepGroup(leaf-leaves, now, expire)
		s.bounds[leaf] = next
		for i := leaf / 2; i > 0; i /= 2 {
			s.bounds[i] = min(s.bounds[2*i], s.bounds[2*i+1])
		}
		if s.bounds[1] == next {
			return next, true
		}
	}
	return 0, false
}

func (s *Store[K, V]) sweepGroup(group int, now int64, expire func(Ref)) (next int64) {
	next = Never
	i, first := group/groupsPerPage, group%groupsPerPage*groupSize
	if i >= len(s.pages) { // freed since its leaf was set
		return next
	}
	p := &s.pages[i]
	for j := first; j < min(first+groupSize, len(p.slots)); j++ {
		for p.free&(1<<j) == 0 && p.slots[j].due <= now {
			expire(Ref(i*pageSize + j))
		}
		if p.free&(1<<j) == 0 {
			next = min(next, p.slots[j].due)
		}
	}
	return next
}

// resizeBounds rebuilds the tree with a leaf for each group that there is room for.
func (s *Store[K, V]) resizeBounds() {
	old, leaves := s.bounds, cap(s.pages)*groupsPerPage
	s.bounds = s.Pool.bounds.Get(2 * leaves)
	kept := copy(s.bounds[leaves:][:len(s.pages)*groupsPerPage], old[len(old)/2:])
	s.Pool.bounds.Put(old)
	for i := leaves + kept; i < 2*leaves; i++ {
		s.bounds[i] = Never
	}
	for i := leaves - 1; i > 0; i-- {
		s.bounds[i] = min(s.bounds[2*i], s.bounds[2*i+1])
	}
}
