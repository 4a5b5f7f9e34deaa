// Package threshold decides whether the peers that have responded form a quorum, and up to which
// index a quorum holds a log. It is plain data and pure functions, with no locks, clock or list.
//
// A rule is described by a [Tree], built once into a [Rule], and then shared. [Rule.Met] and
// [Rule.Lost] evaluate sets of members. [Marks] keeps the commit index up to date as members
// acknowledge more.
package threshold

import (
	"math/bits"
	"slices"
	"sort"
)

const (
	wordBits = 64 // members whose bits fit one word
)

// Rule is the compiled form of a quorum. It never changes once it is built.
type Rule struct {
	// Members are sorted and unique. A member's place here is its bit in a set.
	Members []uint64

	// Need is how many acks are enough, if the rule is a plain count of at most 64 members. Then
	// one popcount decides. Other rules have 0 here.
	Need int

	*program // apart, so that a plain count is small
}

// noProgram is the program of every SmallCount.
var noProgram = new(program)

type program struct {
	Answered bool // a nack counts like an ack
	External bool // there are no members, and responses decide nothing

	tree *Tree // what the rule was built from; nil for SmallCount and SmallJoin

	// The nodes of the tree, each after its parts, the root last. While Met walks them, a node that
	// is met sets a bit as a member does: the nodes' bits follow the members' bits in this order.
	nodes  []node
	counts []count // of each node, one after the other
	weighs []weigh // of each node, one after the other
}

// node is met if the votes of its children that are met come to need. Its counts and weighs begin
// where those of the node before it end.
//
// Invariant: need is at least 1, so an empty set meets no node. All votes together are at least
// need, and do not overflow.
type node struct {
	need   uint64
	counts int // where its counts end
	weighs int // where its weighs end
}

// count holds children of one vote each, whose bits are in one word of the set.
type count struct {
	word int
	bits uint64
}

// weigh is a child with any other number of votes. Children with no votes are left out.
type weigh struct {
	at    int // place of its bit in the set
	votes uint64
}

// Tree returns the tree that describes the rule.
func (r *Rule) Tree() *Tree {
	if r.tree == nil {
		return r.smallTree()
	}
	return r.tree
}

// Index returns the peer's index among the members, or -1. It is small enough to be inlined.
func (r *Rule) Index(peer uint64) int {
	for low, high := 0, len(r.Members); low < high; {
		i := (low + high) >> 1
		if m := r.Members[i]; m == peer {
			return i
		} else if m < peer {
			low = i + 1
		} else {
			high = i
		}
	}
	return -1
}

// Words returns how many words a set of members takes.
func (r *Rule) Words() int { return words(len(r.Members)) }

func words(bits int) int { return int(uint(bits+wordBits-1) / wordBits) }

// Met reports whether the members that have acked meet the quorum. Under Answered, the members in
// refused count as well. Each set must have Words words, and no bits except those of members.
// refused may be nil.
func (r *Rule) Met(acked, refused []uint64) bool {
	if r.Need > 0 {
		return bits.OnesCount64(acked[0]) >= r.Need
	}
	return r.evaluate(acked, refused, 0)
}

// Lost reports whether the quorum can no longer be met, given that the members in refused have
// nacked or are down. None of those members may have acked. More acks never undo a quorum, so Lost
// only has to check whether all other members together meet it.
func (r *Rule) Lost(refused []uint64) bool {
	if r.Need > 0 {
		return refused != nil && len(r.Members)-bits.OnesCount64(refused[0]) < r.Need
	}
	return refused != nil && !r.Answered && !r.External && !r.evaluate(refused, nil, ^uint64(0))
}

// Committed returns the largest index that is held by enough members for the rule, or 0. held[i] is
// the index up to which the i-th member holds everything. [Marks] is cheaper if indexes rise one by
// one.
//
// It adds members to a set, those with the highest index first, until the set meets the rule.
func (r *Rule) Committed(held []uint64) uint64 {
	if len(held) == 0 {
		return 0
	}
	if len(held) > wordBits {
		return r.committedMany(held)
	}
	var set [1]uint64
	for v := slices.Max(held); v > 0; {
		var next uint64
		for i, h := range held {
			if h >= v {
				set[0] |= 1 << i
			} else {
				next = max(next, h)
			}
		}
		if r.Met(set[:], nil) {
			return v
		}
		v = next
	}
	return 0
}

// committedMany is Committed for many members. It sorts the indexes and bisects: every index below
// a committed one is committed too.
func (r *Rule) committedMany(held []uint64) uint64 {
	sorted := slices.Clone(held)
	slices.Sort(sorted)
	set := make([]uint64, r.Words())
	n := sort.Search(len(sorted), func(i int) bool {
		clear(set)
		for at, h := range held {
			if h >= sorted[i] {
				Put(set, at)
			}
		}
		return !r.Met(set, nil)
	})
	return sorted[n-1] // n > 0: all members together meet any valid rule
}
