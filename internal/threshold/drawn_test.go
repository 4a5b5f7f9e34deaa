package threshold

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// drawn is a rule as a person would draw it, and the oracle of these tests: it knows no bits, no order
// and no short cuts.
type drawn struct {
	need  uint64
	peers []uint64
	votes []uint64 // of the peers; nil: one each
	parts []drawn  // instead of peers
}

func counts(need int, peers ...uint64) drawn { return drawn{need: uint64(need), peers: peers} }
func joins(need int, parts ...drawn) drawn   { return drawn{need: uint64(need), parts: parts} }

func (d drawn) tree() *Tree {
	switch {
	case d.parts != nil:
		parts := make([]*Tree, len(d.parts))
		for i, p := range d.parts {
			parts[i] = p.tree()
		}
		return Join(int(d.need), parts)
	case d.votes != nil:
		votes := map[uint64]uint64{}
		for i, p := range d.peers {
			votes[p] = d.votes[i]
		}
		members := slices.Sorted(maps.Keys(votes))
		sorted := make([]uint64, len(members))
		for i, p := range members {
			sorted[i] = votes[p]
		}
		return Weigh(d.need, members, sorted)
	}
	return Count(int(d.need), slices.Clone(d.peers))
}

func (d drawn) rule() *Rule { return Build(d.tree()) }

// met is the definition: enough children are met.
func (d drawn) met(acked func(peer uint64) bool) bool {
	var got uint64
	for i, p := range d.peers {
		switch {
		case !acked(p):
		case d.votes == nil:
			got++
		default:
			got += d.votes[i]
		}
	}
	for _, part := range d.parts {
		if part.met(acked) {
			got++
		}
	}
	return got >= d.need
}

// truth is what the oracle says of every set of members, as a table.
func (d drawn) truth(members []uint64) []bool {
	table := make([]bool, 1<<len(members))
	for set := range table {
		table[set] = d.met(func(p uint64) bool { return set>>slices.Index(members, p)&1 == 1 })
	}
	return table
}

// commit tries every index that somebody holds, from the highest down.
func (d drawn) commit(members, held []uint64) uint64 {
	at := map[uint64]uint64{}
	for i, p := range members {
		at[p] = held[i]
	}
	levels := slices.Compact(slices.Sorted(slices.Values(held)))
	for _, v := range slices.Backward(levels) {
		if d.met(func(p uint64) bool { return at[p] >= v }) {
			return v
		}
	}
	return 0
}

// Six ids, out of order and with both extremes, of which small shapes use the first.
var ids = []uint64{3, 0, math.MaxUint64, 8, 1, 5}

// shapes calls visit with every kind of rule over at most six members, or three in a quick run. Which peer is which
// makes no difference to a rule, so shapes that differ by a renaming are visited once.
func shapes(visit func(family string, d drawn)) {
	ids := ids[:quick.FullOrShort(len(ids), 3)]
	for m := 1; m <= len(ids); m++ {
		for n := 1; n <= m; n++ {
			visit("flat", counts(n, ids[:m]...))
		}
	}
	weighed(visit, ids, nil, 0)
	for m := 1; m <= len(ids); m++ { // two sides with every overlap: the first a members, the last b, of m
		for a := 1; a <= m; a++ {
			for b := max(1, m-a); b <= a; b++ {
				for needs := range a * b * 2 {
					first, last := counts(1+needs/2%a, ids[:a]...), counts(1+needs/2/a, ids[m-b:m]...)
					visit("joint", joins(1+needs%2, first, last))
				}
			}
		}
	}
	grouped(visit, nil, ids, len(ids))
}

// weighed visits every multiset of votes from 0 to 3, and every need.
func weighed(visit func(string, drawn), ids, votes []uint64, total uint64) {
	for need := uint64(1); need <= total; need++ {
		visit("weighted", drawn{need: need, peers: ids[:len(votes)], votes: slices.Clone(votes)})
	}
	if len(votes) == len(ids) {
		return
	}
	for v := slices.Max(append([]uint64{0}, votes...)); v <= 3; v++ {
		weighed(visit, ids, append(votes, v), total+v)
	}
}

// grouped visits every partition into groups, every need of each group, every need of groups; and once
// more below another node, beside a part with votes that names two of the same peers.
func grouped(visit func(string, drawn), groups []drawn, rest []uint64, largest int) {
	for n := 1; n <= len(groups); n++ {
		d := joins(n, slices.Clone(groups)...)
		visit("hierarchical", d)
		votes := drawn{need: 3, peers: ids[:2], votes: []uint64{2, 1}}
		visit("deep", joins(1+n%2, d, votes))
	}
	for size := 1; size <= min(largest, len(rest)); size++ {
		for n := 1; n <= size; n++ {
			grouped(visit, append(groups, counts(n, rest[:size]...)), rest[size:], size)
		}
	}
}

// random makes up a sound tree of at most so many levels over peers below size.
func random(rng *rand.Rand, levels, size int) drawn {
	children := 1 + rng.IntN(5)
	d := drawn{need: 1 + rng.Uint64N(uint64(children))}
	if levels > 1 && rng.IntN(4) > 0 {
		for range children {
			d.parts = append(d.parts, random(rng, levels-1, size))
		}
		if children > 1 && rng.IntN(3) == 0 {
			d.parts[1] = d.parts[0]
		}
		return d
	}
	for _, p := range rng.Perm(size)[:min(children, size)] {
		d.peers = append(d.peers, uint64(p))
	}
	d.need = min(d.need, uint64(len(d.peers)))
	if rng.IntN(3) == 0 {
		var total uint64
		for range d.peers {
			v := rng.Uint64N(4)
			d.votes, total = append(d.votes, v), total+v
		}
		d.votes[0], total = d.votes[0]+1, total+1
		d.need = 1 + rng.Uint64N(total)
	}
	return d
}

func upTo(n int) (peers []uint64) {
	for p := range n {
		peers = append(peers, uint64(p))
	}
	return peers
}
