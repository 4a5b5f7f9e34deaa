package threshold

import "math/bits"

// The sizes, in words, of the sets that are kept on the stack. fewWords is enough for usual rules,
// and manyWords for deep and wide ones.
const (
	fewWords  = 4
	manyWords = 1024
)

// small tells whether the members and the nodes fit one word.
func (r *Rule) small() bool { return len(r.Members)+len(r.nodes) <= wordBits }

// evaluate reports whether a set of members meets the tree. The set is a or, under Answered, the
// union of a and b. b may be nil. If flip is all ones, the complement of that set is evaluated
// instead. A rule without nodes is never met.
//
// evaluate does not recurse. It does not allocate if there are at most 65,536 members and nodes
// together.
func (r *Rule) evaluate(a, b []uint64, flip uint64) bool {
	if !r.Answered {
		b = nil
	}
	n := words(len(r.Members) + len(r.nodes))
	switch {
	case n == 1:
		return r.walkWord(word(a, b, 0) ^ flip)
	case len(r.nodes) == 1:
		return r.walkOne(a, b, flip)
	case n <= fewWords:
		var set [fewWords]uint64
		return r.walk(set[:], a, b, flip)
	case n <= manyWords:
		return r.evaluateMany(a, b, flip)
	default:
		return r.walk(make([]uint64, n), a, b, flip)
	}
}

// word returns a word of the union of two sets, of which the second may be nil.
func word(a, b []uint64, i int) uint64 {
	if b == nil {
		return a[i]
	}
	return a[i] | b[i]
}

// walkWord is walk for a small rule.
func (r *Rule) walkWord(set uint64) (met bool) {
	at := uint64(1) << len(r.Members)
	set &= at - 1
	c, w := 0, 0
	for i := range r.nodes {
		n := &r.nodes[i]
		var got uint64
		for ; c < n.counts; c++ {
			got += uint64(bits.OnesCount64(set & r.counts[c].bits))
		}
		for ; w < n.weighs; w++ {
			of := &r.weighs[w]
			got += of.votes * (set >> of.at & 1)
		}
		met = got >= n.need
		if met {
			set |= at
		}
		at <<= 1
	}
	return met
}

// walkOne is walk for a rule of one node, whose children are members: it copies nothing.
func (r *Rule) walkOne(a, b []uint64, flip uint64) bool {
	var got uint64
	for _, of := range r.counts {
		got += uint64(bits.OnesCount64((word(a, b, of.word) ^ flip) & of.bits))
	}
	for _, of := range r.weighs {
		got += of.votes * ((word(a, b, of.at/wordBits) ^ flip) >> (of.at % wordBits) & 1)
	}
	return got >= r.nodes[0].need
}

//go:noinline
func (r *Rule) evaluateMany(a, b []uint64, flip uint64) bool {
	var set [manyWords]uint64
	return r.walk(set[:], a, b, flip)
}

// walk copies the members into set, which is empty, and adds each node that is met. The root, which
// is the last, decides.
func (r *Rule) walk(set, a, b []uint64, flip uint64) (met bool) {
	at := len(r.Members)
	for i := range words(at) {
		set[i] = word(a, b, i) ^ flip
	}
	set[at/wordBits] &= 1<<(at%wordBits) - 1 // the complement has bits beyond the last member
	c, w := 0, 0
	for i := range r.nodes {
		n := &r.nodes[i]
		var got uint64
		for ; c < n.counts; c++ {
			of := &r.counts[c]
			got += uint64(bits.OnesCount64(set[of.word] & of.bits))
		}
		for ; w < n.weighs; w++ {
			of := &r.weighs[w]
			got += of.votes * (set[of.at/wordBits] >> (of.at % wordBits) & 1)
		}
		met = got >= n.need
		if met {
			Put(set, at)
		}
		at++
	}
	return met
}

// eachUse calls visit for each child of each node. A child is identified by its bit position, so
// the members come first, and the nodes follow them.
func (r *Rule) eachUse(visit func(node, child int, votes uint64)) {
	c, w := 0, 0
	for i, n := range r.nodes {
		for ; c < n.counts; c++ {
			for rest := r.counts[c].bits; rest != 0; rest &= rest - 1 {
				visit(i, r.counts[c].word*wordBits+bits.TrailingZeros64(rest), 1)
			}
		}
		for ; w < n.weighs; w++ {
			visit(i, r.weighs[w].at, r.weighs[w].votes)
		}
	}
}
