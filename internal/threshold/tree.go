package threshold

import (
	"fmt"
	"math/bits"
	"slices"
)

// Tree describes a quorum. A tree is met if the votes of its children that are met add up to at
// least its need. The children are either all peers or all parts. A peer has one vote, or a given
// number of votes. A part is another tree, and has one vote.
//
// A tree never changes. It may therefore be a part of any number of trees, and may appear several
// times in one tree.
//
// An invalid tree has only a fault.
type Tree struct {
	fault *Fault

	need  uint64
	peers []uint64 // sorted and unique
	votes []uint64 // of the peers; nil: one each
	parts []*Tree  // instead of peers

	answered bool // nacks count as well; never set in a part
	external bool // it has no children; never set in a part
}

// Fault says why a tree is invalid, and in which of its parts.
type Fault struct {
	text string
	in   *Fault // what is wrong in the part that text names
}

// String returns the reason.
func (f *Fault) String() string {
	var b []byte
	for ; f != nil && len(b) <= maxText; f = f.in {
		b = append(b, f.text...)
	}
	return string(b)
}

func invalid(format string, args ...any) *Tree {
	return &Tree{fault: &Fault{text: fmt.Sprintf(format, args...)}}
}

// within returns a tree that is invalid because a part of it is.
func (f *Fault) within(format string, args ...any) *Tree {
	return &Tree{fault: &Fault{text: fmt.Sprintf(format, args...), in: f}}
}

var missing = Fault{text: "the zero value is not a rule"}

// Fault returns nil if the tree is valid. A nil tree is invalid.
func (t *Tree) Fault() *Fault {
	if t == nil {
		return &missing
	}
	return t.fault
}

// Count returns the tree that any need of the members meet. It sorts the slice and keeps it.
func Count(need int, members []uint64) *Tree {
	switch n := len(members); {
	case n == 0:
		return invalid("no peers")
	case need < 1:
		return invalid("needs %d of %d peers, but a rule needs at least 1", need, n)
	case need > n:
		return invalid("needs %d of only %d peers", need, n)
	}
	slices.Sort(members)
	for i, p := range members[1:] {
		if p == members[i] {
			return invalid("peer %d is repeated", p)
		}
	}
	return &Tree{need: uint64(need), peers: members}
}

// Weigh returns the tree that is met by any members whose votes add up to at least need. votes[i]
// is the votes of members[i]. The members must be sorted and unique. Weigh retains both slices.
func Weigh(need uint64, members, votes []uint64) *Tree {
	if len(members) == 0 {
		return invalid("no peers")
	}
	var total, carry uint64
	equal := true
	for _, v := range votes {
		if total, carry = bits.Add64(total, v, 0); carry != 0 {
			return invalid("the votes together overflow 64 bits")
		}
		equal = equal && v == 1
	}
	switch {
	case need == 0:
		return invalid("needs 0 votes, but a rule needs at least 1")
	case need > total:
		return invalid("needs %d votes, but all peers together have %d", need, total)
	case equal:
		votes = nil // the same rule, evaluated faster
	}
	return &Tree{need: need, peers: members, votes: votes}
}

// Join returns the tree that need of the parts meet. If there is only one part, that is the tree.
// Join keeps the slice. It costs the same however large the parts are.
func Join(need int, parts []*Tree) *Tree {
	switch n := len(parts); {
	case n == 0:
		return invalid("no parts")
	case need < 1:
		return invalid("needs %d of %d parts, but a rule needs at least 1", need, n)
	case need > n:
		return invalid("needs %d of only %d parts", need, n)
	}
	for i, t := range parts {
		switch f := t.Fault(); {
		case f != nil:
			return f.within("part %d of %d: ", i+1, len(parts))
		case t.external:
			return invalid("part %d of %d is external, which only a whole rule can be", i+1, len(parts))
		case t.answered:
			return invalid("part %d of %d is answered, which only a whole rule can be", i+1, len(parts))
		}
	}
	if len(parts) == 1 {
		return parts[0] // all of one and any of one are that one
	}
	return &Tree{need: uint64(need), parts: parts}
}

// Answered returns the tree that is met when the members that have acked or nacked meet t.
func Answered(t *Tree) *Tree {
	switch f := t.Fault(); {
	case f != nil:
		return f.within("answered: ")
	case t.external:
		return invalid("answered: an external rule has no peers that answer")
	case t.answered:
		return invalid("answered: the rule is answered already")
	}
	a := *t
	a.answered = true
	return &a
}

var external = &Tree{external: true}

// External returns the tree of a quorum that responses never decide.
func External() *Tree { return external }
