package oracle

import (
	"math"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// quorumCase pairs a Quorum with an independent definition of it.
type quorumCase struct {
	name     string
	real     waitlist.Quorum
	tree     quorumTree
	external bool
	answered bool // nacks count too
	invalid  bool

	peers []waitlist.PeerID // in the quorum
	text  string            // of the quorum
}

var quorums = func() []*quorumCase {
	all := slices.Concat(validQuorums(), answeredQuorums(),
		[]*quorumCase{{name: "external", real: waitlist.External(), external: true}}, invalidQuorums())
	for _, r := range all {
		if r.text = r.real.String(); !r.external && !r.invalid {
			r.peers = r.tree.members()
		}
	}
	return all
}()

// wide is more peers than a word has bits.
var wide = func() (all []waitlist.PeerID) {
	for p := range waitlist.PeerID(70) {
		all = append(all, p+1)
	}
	return all
}()

func validQuorums() (all []*quorumCase) {
	valid := func(name string, d quorumTree) { all = append(all, &quorumCase{name: name, real: d.build(), tree: d}) }
	votes := make([]uint64, len(wide))
	for i := range votes {
		votes[i] = uint64(i % 3)
	}
	votes[0], votes[1] = 60, 60
	valid("majority", atLeast(2, 1, 2, 3))
	valid("one", atLeast(1, 1, 2, 3))
	valid("all", atLeast(3, 1, 2, 3))
	valid("five", atLeast(3, 1, 2, 3, 4, 5))
	valid("extremes", atLeast(2, 0, math.MaxUint64, 1))
	valid("joint", atLeastOf(2, atLeast(2, 1, 2, 3), atLeast(1, 4)))
	valid("either", atLeastOf(1, atLeast(2, 1, 2), atLeast(2, 3, 4)))
	valid("weighted", quorumTree{need: 3, peers: []waitlist.PeerID{1, 2, 3, 4}, votes: []uint64{2, 1, 1, 0}})
	valid("wide", atLeast(2, wide...))
	valid("nearly-all-wide", atLeast(69, wide...))
	valid("weighted-wide", quorumTree{need: 100, peers: wide, votes: votes})
	valid("joint-wide", atLeastOf(2, atLeast(2, 1, 2, 3), atLeast(1, wide[63:]...)))
	return all
}

func answeredQuorums() (all []*quorumCase) {
	answered := func(name string, d quorumTree) {
		all = append(all, &quorumCase{name: name, real: waitlist.Answered(d.build()), tree: d, answered: true})
	}
	answered("answered-majority", atLeast(2, 1, 2, 3))
	answered("answered-all", atLeast(3, 1, 2, 3))
	answered("answered-joint", atLeastOf(2, atLeast(2, 1, 2, 3), atLeast(1, 4)))
	answered("answered-wide", atLeast(3, wide...))
	return all
}

func invalidQuorums() (all []*quorumCase) {
	invalid := func(name string, q waitlist.Quorum) {
		all = append(all, &quorumCase{name: name, real: q, invalid: true})
	}
	invalid("zero", waitlist.Quorum{})
	invalid("empty-side", waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.Majority()))
	invalid("repeated", waitlist.Majority(1, 2, 1))
	invalid("answered-part", waitlist.AllOf(waitlist.Majority(1), waitlist.Answered(waitlist.Majority(1, 2, 3))))
	invalid("answered-nobody", waitlist.Answered(waitlist.Majority()))
	invalid("external-part", waitlist.AtLeastOf(1, waitlist.External(), waitlist.Majority(1)))
	return all
}

// verdict evaluates the definition. Quorums are monotone, so one is reachable if acks from all missing members meet it.
func (r *quorumCase) verdict(acked, failed func(waitlist.PeerID) bool) waitlist.Verdict {
	switch {
	case r.external:
		return waitlist.Undecided
	case r.answered:
		if r.tree.met(func(p waitlist.PeerID) bool { return acked(p) || failed(p) }) {
			return waitlist.Reached
		}
		return waitlist.Undecided
	case r.tree.met(acked):
		return waitlist.Reached
	case r.tree.met(func(p waitlist.PeerID) bool { return acked(p) || !failed(p) }):
		return waitlist.Undecided
	}
	return waitlist.Unreachable
}

func (r *quorumCase) has(peer waitlist.PeerID) bool { return slices.Contains(r.peers, peer) }
