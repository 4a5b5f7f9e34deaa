package oracle

import (
	"math"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// Six ids, out of order and with both extremes, of which small shapes use the first.
var ids = []waitlist.PeerID{3, 0, math.MaxUint64, 8, 1, 5}

// shapes calls visit with every kind of quorum over at most six members. Which peer is which makes no
// difference to a quorum, so shapes that differ by a renaming are visited once.
func shapes(visit func(family string, d quorumTree)) {
	for m := 1; m <= len(ids); m++ {
		for n := 1; n <= m; n++ {
			visit("flat", atLeast(n, ids[:m]...))
		}
		jointShapes(m, visit)
	}
	weightedShapes(nil, 0, visit)
	groupedShapes(nil, ids, len(ids), visit)
}

// weightedShapes visits every multiset of votes from 0 to 3 that begins with these, and every need.
func weightedShapes(votes []uint64, total uint64, visit func(family string, d quorumTree)) {
	for need := uint64(1); need <= total; need++ {
		visit("weighted", quorumTree{need: need, peers: ids[:len(votes)], votes: slices.Clone(votes)})
	}
	if len(votes) == len(ids) {
		return
	}
	least := uint64(0)
	if len(votes) > 0 {
		least = votes[len(votes)-1]
	}
	for v := least; v <= 3; v++ {
		weightedShapes(append(votes, v), total+v, visit)
	}
}

// jointShapes visits two sides with every overlap: the first a members, the last b, of m.
func jointShapes(m int, visit func(family string, d quorumTree)) {
	for a := 1; a <= m; a++ {
		for b := max(1, m-a); b <= a; b++ {
			for na := 1; na <= a; na++ {
				for nb := 1; nb <= b; nb++ {
					for n := 1; n <= 2; n++ {
						visit("joint", atLeastOf(n, atLeast(na, ids[:a]...), atLeast(nb, ids[m-b:m]...)))
					}
				}
			}
		}
	}
}

// groupedShapes visits every partition into groups that begins with these, every need of each group, every need of
// groups; and once more below another node, beside a part with votes that names two of the same peers.
func groupedShapes(groups []quorumTree, rest []waitlist.PeerID, largest int, visit func(family string, d quorumTree)) {
	for n := 1; n <= len(groups); n++ {
		d := atLeastOf(n, slices.Clone(groups)...)
		visit("hierarchical", d)
		votes := quorumTree{need: 3, peers: []waitlist.PeerID{ids[0], ids[1]}, votes: []uint64{2, 1}}
		visit("deep", atLeastOf(1+n%2, d, votes))
	}
	for size := 1; size <= min(largest, len(rest)); size++ {
		for n := 1; n <= size; n++ {
			groupedShapes(append(groups, atLeast(n, rest[:size]...)), rest[size:], size, visit)
		}
	}
}

// quickly leaves out the largest shapes under the race detector, which has nothing to find in them.
func quickly(visit func(family string, d quorumTree)) func(family string, d quorumTree) {
	return func(family string, d quorumTree) {
		if !kit.UnderRace() || len(d.members()) < len(ids)-1 {
			visit(family, d)
		}
	}
}

// truth tells for every set of members whether it meets the quorum.
func (d quorumTree) truth(members []waitlist.PeerID) []bool {
	table := make([]bool, 1<<len(members))
	for set := range table {
		table[set] = d.met(func(p waitlist.PeerID) bool { return set>>slices.Index(members, p)&1 == 1 })
	}
	return table
}
