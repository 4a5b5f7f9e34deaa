package threshold

import "slices"

// Small rules are often built for each request. They get no tree until somebody asks for it.

const (
	// FewMembers is the size up to which a rule is built in one allocation.
	FewMembers = 9

	// FewParts is the most that [SmallJoin] joins. Their members and nodes fit one word.
	FewParts = 5
)

// SmallCount is Build(Count(need, peers)) in one allocation, for the replica sets that a hash ring
// builds for each request. It returns nil if there are too many peers for that, or the rule is
// invalid.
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

// SmallJoin is Build(Join(need, parts)) for a few results of [SmallCount], such as a joint quorum
// or zones. It returns nil for other parts, including nil ones, or if the rule is invalid.
func SmallJoin(need int, parts []*Rule) *Rule {
	if len(parts) < 2 || len(parts) > FewParts || need < 1 || need > len(parts) {
		return nil
	}
	all := make([]uint64, 0, FewParts*FewMembers)
	for _, part := range parts {
		if part == nil || part.program != noProgram {
			return nil
		}
		all = append(all, part.Members...)
	}
	slices.Sort(all)
	block := new(struct { // more than two parts outgrow the arrays
		rule    Rule
		program program
		members [FewMembers]uint64
		nodes   [3]node
		counts  [3]count
	})
	r := &block.rule
	r.Members, r.program = append(block.members[:0], slices.Compact(all)...), &block.program
	r.nodes, r.counts = block.nodes[:0], block.counts[:0]
	add := func(need int, children uint64) {
		r.counts = append(r.counts, count{bits: children})
		r.nodes = append(r.nodes, node{need: uint64(need), counts: len(r.counts)})
	}
	for _, part := range parts {
		var members uint64
		for _, peer := range part.Members {
			members |= 1 << r.Index(peer)
		}
		add(part.Need, members)
	}
	add(need, (1<<len(parts)-1)<<len(r.Members))
	return r
}

// smallTree returns the tree of a SmallCount or a SmallJoin.
func (r *Rule) smallTree() *Tree {
	if r.Need > 0 {
		return &Tree{need: uint64(r.Need), peers: r.Members}
	}
	root := len(r.nodes) - 1
	parts := make([]*Tree, root)
	for i := range parts {
		parts[i] = &Tree{need: r.nodes[i].need, peers: make([]uint64, 0, FewMembers)}
	}
	r.eachUse(func(node, child int, _ uint64) {
		if node != root {
			parts[node].peers = append(parts[node].peers, r.Members[child])
		}
	})
	return &Tree{need: r.nodes[root].need, parts: parts}
}
