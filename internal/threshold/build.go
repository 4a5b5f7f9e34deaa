package threshold

import "slices"

// Build compiles a valid tree into a rule. A part that appears in the tree several times is built
// once. The cost is that of sorting the peers of all distinct parts.
func Build(t *Tree) *Rule {
	switch {
	case t.external:
		return &Rule{program: &program{External: true, tree: t}}
	case t.parts == nil && t.votes == nil && len(t.peers) <= wordBits && !t.answered:
		return &Rule{Members: t.peers, Need: int(t.need), program: &program{tree: t}}
	}
	return compile(t)
}

// compile returns the rule with all of its nodes, even if a plain count of the members would be
// enough.
func compile(t *Tree) *Rule {
	trees, place := t.postorder()
	r := &Rule{Members: peersOf(trees), program: &program{Answered: t.answered, tree: t, nodes: make([]node, 0, len(trees))}}
	var at []int // places of the children's bits
	for _, t := range trees {
		at = at[:0]
		for _, p := range t.peers {
			at = append(at, r.Index(p))
		}
		for _, part := range t.parts {
			at = append(at, len(r.Members)+place[part])
		}
		slices.Sort(at) // equal parts come together
		r.addNode(t.need, at, t.votes)
	}
	return r
}

// addNode adds a node. at has the bit positions of the node's children, in ascending order, and
// votes has their votes. If votes is nil, a child has one vote for each time that it appears in at.
func (r *Rule) addNode(need uint64, at []int, votes []uint64) {
	from := len(r.counts)
	for i := 0; i < len(at); {
		child, next := at[i], i+1
		for next < len(at) && at[next] == child { // a part that is there several times
			next++
		}
		v := uint64(next - i)
		if votes != nil {
			v = votes[i]
		}
		i = next
		switch {
		case v > 1:
			r.weighs = append(r.weighs, weigh{at: child, votes: v})
		case v == 1:
			word := child / wordBits
			if n := len(r.counts); n == from || r.counts[n-1].word != word {
				r.counts = append(r.counts, count{word: word})
			}
			r.counts[len(r.counts)-1].bits |= 1 << (child % wordBits)
		}
	}
	r.nodes = append(r.nodes, node{need: need, counts: len(r.counts), weighs: len(r.weighs)})
}

// postorder returns the distinct trees that t consists of, and the place of each in that order. A
// part comes before the trees that contain it, and t comes last.
func (t *Tree) postorder() (trees []*Tree, place map[*Tree]int) {
	place = map[*Tree]int{}
	for path := []step{{tree: t}}; len(path) > 0; {
		top := &path[len(path)-1]
		if top.next == len(top.tree.parts) {
			place[top.tree] = len(trees)
			trees = append(trees, top.tree)
			path = path[:len(path)-1]
			continue
		}
		part := top.tree.parts[top.next]
		top.next++
		if _, ok := place[part]; !ok {
			path = append(path, step{tree: part})
		}
	}
	return trees, place
}

// peersOf returns the peers of all the trees, sorted and without repeats.
func peersOf(trees []*Tree) []uint64 {
	var all []uint64
	for _, t := range trees {
		all = append(all, t.peers...)
	}
	slices.Sort(all)
	return slices.Clone(slices.Compact(all))
}
