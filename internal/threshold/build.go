package threshold

import "slices"

// FewMembers is the size up to which a rule is built in one allocation.
const FewMembers = 9

// Build returns the rule of a sound tree. A part that is in the tree several times is built once. Cost:
// sorting the peers of all distinct parts.
func Build(t *Tree) *Rule {
	switch {
	case t.external:
		return &Rule{program: &program{External: true, tree: t}}
	case t.parts == nil && t.votes == nil && len(t.peers) <= wordBits && !t.answered:
		return &Rule{Members: t.peers, Need: int(t.need), program: &program{tree: t}}
	}
	return compile(t)
}

// compile returns the rule with all of its nodes, even if a plain count of the members would be enough.
func compile(t *Tree) *Rule {
	place := map[*Tree]int{}
	trees := t.postorder(make([]*Tree, 0, 8), place)
	block := new(struct { // one allocation for a joint quorum; larger rules outgrow the arrays
		rule    Rule
		program program
		members [FewMembers]uint64
		nodes   [3]node
		counts  [3]count
	})
	r := &block.rule
	r.Members, r.program = appendMembers(block.members[:0], trees), &block.program
	r.Answered, r.tree, r.nodes, r.counts = t.answered, t, slices.Grow(block.nodes[:0], len(trees)), block.counts[:0]
	at := make([]int, 0, FewMembers) // places of the children's bits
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

// addNode adds a node whose children have their bits at the places at, in ascending order. votes are the
// children's votes. If votes is nil, a child has one vote for each time that it is in the list.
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

// postorder appends the distinct trees that t consists of, and records the place of each. A part comes
// before the trees that contain it, and t comes last.
func (t *Tree) postorder(trees []*Tree, place map[*Tree]int) []*Tree {
	for path := append(make([]step, 0, 4), step{tree: t}); len(path) > 0; {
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
	return trees
}

// appendMembers appends the peers of all the trees, sorted and without repeats.
func appendMembers(members []uint64, trees []*Tree) []uint64 {
	all := make([]uint64, 0, 2*FewMembers)
	for _, t := range trees {
		all = append(all, t.peers...)
	}
	slices.Sort(all)
	return append(members, slices.Compact(all)...)
}

// SmallCount is Build(Count(need, peers)) in one allocation, for the replica sets that a hash ring builds for each
// request. It returns nil if there are too many peers for that, or the rule is invalid.
func SmallCount[P ~uint64](need int, peers []P) *Rule {
	if len(peers) > FewMembers || need < 1 || need > len(peers) {
		return nil
	}
	var r *Rule
	switch {
	case len(peers) <= 3:
		block := new(ruleWith[[3]uint64])
		r, block.Members = &block.Rule, block.members[:len(peers)]
	case len(peers) <= 5:
		block := new(ruleWith[[5]uint64])
		r, block.Members = &block.Rule, block.members[:len(peers)]
	default:
		block := new(ruleWith[[FewMembers]uint64])
		r, block.Members = &block.Rule, block.members[:len(peers)]
	}
	r.Need, r.program = need, noProgram
	for i, peer := range peers { // an insertion sort
		for ; i > 0 && r.Members[i-1] >= uint64(peer); i-- {
			if r.Members[i-1] == uint64(peer) {
				return nil
			}
			r.Members[i] = r.Members[i-1]
		}
		r.Members[i] = uint64(peer)
	}
	return r
}

// ruleWith is a rule and the array behind its members.
type ruleWith[A any] struct {
	Rule
	members A
}
