package threshold

import "slices"

// Zone is one part of a rule made by [Zoned].
type Zone struct{ Size, Need int }

// Zoned returns the rule that need of the zones meet, in a fixed number of allocations, or nil if a
// peer is repeated. peers[i] is in zones[zoneOf[i]]. All needs and sizes must be valid.
func Zoned(need int, zones []Zone, peers []uint64, zoneOf []int32) *Rule {
	ids := make([]uint64, 2*len(peers))
	members, byZone := ids[:len(peers):len(peers)], ids[len(peers):]
	copy(members, peers)
	slices.Sort(members)
	if len(slices.Compact(members)) < len(peers) {
		return nil
	}

	block := new(struct {
		rule    Rule
		program program
		root    Tree
	})
	r, root, parts := &block.rule, &block.root, make([]Tree, len(zones))
	root.need, root.parts = uint64(need), make([]*Tree, len(zones))
	for i, zone := range zones {
		parts[i].need, parts[i].peers, byZone = uint64(zone.Need), byZone[:0:zone.Size], byZone[zone.Size:]
		root.parts[i] = &parts[i]
	}
	for i, peer := range peers {
		parts[zoneOf[i]].peers = append(parts[zoneOf[i]].peers, peer)
	}

	r.Members, r.program = members, &block.program
	r.tree, r.nodes, r.counts = root, make([]node, 0, len(zones)+1), make([]count, 0, len(zones)+1)
	at := make([]int, 0, 32)
	for _, part := range root.parts {
		slices.Sort(part.peers)
		for _, peer := range part.peers {
			at = append(at, r.Index(peer))
		}
		r.addNode(part.need, at, nil)
		at = at[:0]
	}
	for i := range parts {
		at = append(at, len(members)+i)
	}
	r.addNode(root.need, at, nil)
	return r
}

// Counts returns the size and need of the root of a tree made by [Count] or [Zoned], and then those
// of each zone.
func (t *Tree) Counts() []Zone {
	counts := make([]Zone, 0, 1+len(t.parts))
	counts = append(counts, Zone{Size: len(t.peers) + len(t.parts), Need: int(t.need)})
	for _, part := range t.parts {
		counts = append(counts, Zone{Size: len(part.peers), Need: int(part.need)})
	}
	return counts
}
