package fanout

import (
	"math/bits"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// set is a set of members of a rule. Nil is empty, and cannot be added to.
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

// add, remove and keep make s the union, difference and intersection with other, and return it.

func (s set) add(other set) set {
	for i, word := range other {
		s[i] |= word
	}
	return s
}

func (s set) remove(other set) set {
	for i, word := range other {
		s[i] &^= word
	}
	return s
}

func (s set) keep(other set) set {
	for i := range s {
		s[i] &= other[i]
	}
	return s
}
