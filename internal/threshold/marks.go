package threshold

import "math/bits"

// Marks tracks the match index of each member of a rule, which is the index up to which the member
// holds everything. It also tracks the commit index, which is the largest index that enough members
// hold to meet the rule. A match index never falls. To lower one, make new Marks.
//
// On average a raise costs a few steps for each node of the tree that advances, however many
// members there are.
type Marks struct {
	rule      *Rule
	held      []uint64 // by member
	committed uint64

	// The members that are above the commit index, if rule is small. Invariant: they do not meet
	// the rule between calls.
	above uint64

	heaps *heaps // instead of above, if rule is not small
}

// NewMarks returns the marks of a rule. held[i] is what the i-th member holds, and is copied; nil
// means that nobody holds anything. Cost: about that of building the rule.
func NewMarks(r *Rule, held []uint64) *Marks {
	m := &Marks{rule: r, held: make([]uint64, len(r.Members))}
	copy(m.held, held)
	if !r.small() {
		m.heaps = newHeaps(r, m.held)
		m.committed = m.heaps.committed()
		return m
	}
	m.above = 1<<len(r.Members) - 1 // those that hold nothing are taken out again
	m.advance()
	return m
}

// Committed returns the commit index.
func (m *Marks) Committed() uint64 { return m.committed }

// Raise notes that a member holds everything up to an index, and returns the commit index. An index
// below what the member is known to hold changes nothing. It allocates only while heaps grow, for
// rules of many members.
func (m *Marks) Raise(member int, to uint64) (committed uint64) {
	was := m.held[member]
	if to <= was {
		return m.committed
	}
	m.held[member] = to
	switch {
	case m.heaps != nil:
		m.heaps.raise(member, was, to)
		m.heaps.settle()
		m.committed = m.heaps.committed()
	case to > m.committed:
		m.above |= 1 << member
		m.advance()
	}
	return m.committed
}

// advance raises the commit index of a small rule. As long as the members above it meet the rule,
// the least index that one of them holds is committed.
func (m *Marks) advance() {
	for {
		set := [1]uint64{m.above}
		if !m.rule.Met(set[:], nil) {
			return
		}
		least := ^uint64(0)
		for rest := m.above; rest != 0; rest &= rest - 1 {
			least = min(least, m.held[bits.TrailingZeros64(rest)])
		}
		for rest := m.above; rest != 0; rest &= rest - 1 {
			if i := bits.TrailingZeros64(rest); m.held[i] == least {
				m.above &^= 1 << i
			}
		}
		m.committed = least
	}
}
