package store

import "math/bits"

// The table uses open addressing with linear probing, and is at most half full. A cell holds a hash above a Ref plus
// one; 0 is empty. Go's map would hash each key a second time, store it twice, and never shrink.

func cell(hash uint32, r Ref) uint64 { return uint64(hash)<<32 | uint64(r+1) }

// Find returns the value with a key, or nil.
func (s *Store[K, V]) Find(key K, hash uint32) (Ref, *V) {
	if s.len == 0 {
		return 0, nil
	}
	for i := hash; ; i++ {
		c := s.table[int(i)&(len(s.table)-1)]
		if c == 0 {
			return 0, nil
		}
		if uint32(c>>32) == hash {
			if at := s.slot(Ref(c) - 1); at.key == key {
				return Ref(c) - 1, &at.value
			}
		}
	}
}

// ID returns the ID of a value.
func (s *Store[K, V]) ID(r Ref) ID { return s.slot(r).id }

// FindID returns the value with an ID, or nil if it was removed or the store is ordered.
func (s *Store[K, V]) FindID(id ID) (Ref, *V) {
	if s.table == nil {
		return 0, nil
	}
	mask := uint32(len(s.table) - 1)
	for i := uint32(id>>32) & mask; s.table[i] != 0; i = (i + 1) & mask {
		if r := Ref(s.table[i]) - 1; s.slot(r).id == id {
			return r, s.Value(r)
		}
	}
	return 0, nil
}

func (s *Store[K, V]) index(c uint64) {
	mask := uint32(len(s.table) - 1)
	i := uint32(c>>32) & mask
	for s.table[i] != 0 {
		i = (i + 1) & mask
	}
	s.table[i] = c
}

// position returns where the table holds c.
func (s *Store[K, V]) position(c uint64) uint32 {
	mask := uint32(len(s.table) - 1)
	i := uint32(c>>32) & mask
	for s.table[i] != c {
		i = (i + 1) & mask
	}
	return i
}

// unindex shifts later cells back into the hole, so there are no tombstones (Knuth, The Art of Computer Programming
// vol. 3, 6.4, algorithm R).
func (s *Store[K, V]) unindex(c uint64) {
	table, mask, hole := s.table, uint32(len(s.table)-1), s.position(c)
	for i := (hole + 1) & mask; table[i] != 0; i = (i + 1) & mask {
		if home := uint32(table[i] >> 32); (i-home)&mask >= (i-hole)&mask {
			table[hole], hole = table[i], i
		}
	}
	table[hole] = 0
}

func (s *Store[K, V]) resizeTable(slots uint32) {
	old, n := s.table, 2*powerOfTwo(int(slots))
	if n == len(old) {
		return
	}
	s.table = make([]uint64, n)
	for _, c := range old {
		if c != 0 {
			s.index(c)
		}
	}
}

// powerOfTwo rounds n up to a power of two.
func powerOfTwo(n int) int { return 1 << bits.Len(uint(max(n, 1)-1)) }
