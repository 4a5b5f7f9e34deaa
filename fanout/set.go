package fanout

import (
	"math/bits"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// set is a set of members of a rule. Nil is empty, and cannot be added to. A method either
// changes its receiver or returns a result, never both.
type set []uint64

func newSet(members int) set { return make(set, (members+63)/64) }

func (s set) has(member int32) bool { return threshold.Has(s, int(member)) }
func (s set) put(member int32)      { threshold.Put(s, int(member)) }
func (s set) drop(member int32)     { threshold.Drop(s, int(member)) }

func (s set) len() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// hasAll reports whether every member of other is in s. s must not be nil.
func (s set) hasAll(other set) bool {
	for i, word := range other {
		if word&^s[i] != 0 {
			return false
		}
	}
	return true
}

func (s set) putAll(other set) {
	for i, word := range other {
		s[i] |= word
	}
}

func (s set) dropAll(other set) {
	for i, word := range other {
		s[i] &^= word
	}
}

func (s set) keepOnly(other set) {
	for i := range s {
		s[i] &= other[i]
	}
}

// union returns a new set with the members of a and b. a must not be nil.
func union(a, b set) set {
	both := make(set, len(a))
	both.putAll(a)
	both.putAll(b)
	return both
}
