package oracle

import (
	"maps"
	"math/big"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// quorumTree is a quorum in its plainest form. It is evaluated by its definition, without bits, sorting or shortcuts.
type quorumTree struct {
	need  uint64
	peers []waitlist.PeerID
	votes []uint64     // of the peers; nil: one each
	parts []quorumTree // instead of peers
}

// build makes the quorum by the most specific constructor there is for it.
func (d quorumTree) build() waitlist.Quorum {
	switch {
	case d.parts != nil:
		parts := make([]waitlist.Quorum, len(d.parts))
		for i, p := range d.parts {
			parts[i] = p.build()
		}
		if d.need == uint64(len(parts)) {
			return waitlist.AllOf(parts...)
		}
		return waitlist.AtLeastOf(int(d.need), parts...)
	case d.votes != nil:
		votes := map[waitlist.PeerID]uint64{}
		for i, p := range d.peers {
			votes[p] = d.votes[i]
		}
		return waitlist.Weighted(d.need, votes)
	case d.need == uint64(len(d.peers)/2+1):
		return waitlist.Majority(d.peers...)
	case d.need == uint64(len(d.peers)):
		return waitlist.All(d.peers...)
	}
	return waitlist.AtLeast(int(d.need), d.peers...)
}

// met is the definition: enough children are met.
func (d quorumTree) met(acked func(waitlist.PeerID) bool) bool {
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

func (d quorumTree) hasVote(p waitlist.PeerID) bool {
	i := slices.Index(d.peers, p)
	return i >= 0 && (d.votes == nil || d.votes[i] > 0) || slices.ContainsFunc(d.parts, func(part quorumTree) bool { return part.hasVote(p) })
}

func (d quorumTree) members() []waitlist.PeerID {
	all := map[waitlist.PeerID]bool{}
	d.each(func(p waitlist.PeerID) { all[p] = true })
	return slices.Sorted(maps.Keys(all))
}

func (d quorumTree) each(visit func(waitlist.PeerID)) {
	for _, p := range d.peers {
		visit(p)
	}
	for _, part := range d.parts {
		part.each(visit)
	}
}

// valid reports whether the quorum keeps to the documented conditions.
func (d quorumTree) valid() bool {
	children := len(d.peers) + len(d.parts)
	total := big.NewInt(int64(children))
	if d.votes != nil {
		total.SetInt64(0)
		for _, v := range d.votes {
			total.Add(total, new(big.Int).SetUint64(v))
		}
	}
	seen := map[waitlist.PeerID]bool{}
	for _, p := range d.peers {
		if seen[p] {
			return false
		}
		seen[p] = true
	}
	for _, part := range d.parts {
		if !part.valid() {
			return false
		}
	}
	return children > 0 && d.need > 0 && total.IsUint64() && d.need <= total.Uint64()
}

// commit tries every index that somebody holds.
func (d quorumTree) commit(match func(waitlist.PeerID) uint64) (best uint64) {
	for _, p := range d.members() {
		if v := match(p); v > best && d.met(func(p waitlist.PeerID) bool { return match(p) >= v }) {
			best = v
		}
	}
	return best
}

func atLeast(need int, peers ...waitlist.PeerID) quorumTree {
	return quorumTree{need: uint64(need), peers: peers}
}

func atLeastOf(need int, parts ...quorumTree) quorumTree {
	return quorumTree{need: uint64(need), parts: parts}
}
