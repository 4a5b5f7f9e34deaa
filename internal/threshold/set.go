package threshold

// A set of members is words of bits.

// Has reports whether the i-th member is in the set. A nil set is empty.
func Has(set []uint64, i int) bool {
	return set != nil && set[uint(i)/wordBits]>>(uint(i)%wordBits)&1 != 0
}

// Put adds the i-th member to the set.
func Put(set []uint64, i int) { set[uint(i)/wordBits] |= 1 << (uint(i) % wordBits) }

// Drop takes the i-th member out of the set. A nil set is empty.
func Drop(set []uint64, i int) {
	if set != nil {
		set[uint(i)/wordBits] &^= 1 << (uint(i) % wordBits)
	}
}
