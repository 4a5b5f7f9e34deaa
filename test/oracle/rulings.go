package oracle

import (
	"math"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// ruling is a rule together with its definition, which knows nothing of quorum.go.
type ruling struct {
	name     string
	quorum   waitlist.Quorum
	tree     drawn
	external bool
	answered bool // met by those who have answered, either way
	invalid  bool

	peers []waitlist.PeerID // in the rule
	text  string            // of the quorum
}

var rulings = func() []*ruling {
	all := slices.Concat(soundRules(), answeredRules(),
		[]*ruling{{name: "external", quorum: waitlist.External(), external: true}}, invalidRules())
	for _, r := range all {
		if r.text = r.quorum.String(); !r.external && !r.invalid {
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

func soundRules() (all []*ruling) {
	sound := func(name string, d drawn) { all = append(all, &ruling{name: name, quorum: d.build(), tree: d}) }
	votes := make([]uint64, len(wide))
	for i := range votes {
		votes[i] = uint64(i % 3)
	}
	votes[0], votes[1] = 60, 60
	sound("majority", counts(2, 1, 2, 3))
	sound("one", counts(1, 1, 2, 3))
	sound("all", counts(3, 1, 2, 3))
	sound("five", counts(3, 1, 2, 3, 4, 5))
	sound("extremes", counts(2, 0, math.MaxUint64, 1))
	sound("joint", joins(2, counts(2, 1, 2, 3), counts(1, 4)))
	sound("either", joins(1, counts(2, 1, 2), counts(2, 3, 4)))
	sound("weighted", drawn{need: 3, peers: []waitlist.PeerID{1, 2, 3, 4}, votes: []uint64{2, 1, 1, 0}})
	sound("wide", counts(2, wide...))
	sound("nearly-all-wide", counts(69, wide...))
	sound("weighted-wide", drawn{need: 100, peers: wide, votes: votes})
	sound("joint-wide", joins(2, counts(2, 1, 2, 3), counts(1, wide[63:]...)))
	return all
}

func answeredRules() (all []*ruling) {
	answered := func(name string, d drawn) {
		all = append(all, &ruling{name: name, quorum: waitlist.Answered(d.build()), tree: d, answered: true})
	}
	answered("answered-majority", counts(2, 1, 2, 3))
	answered("answered-all", counts(3, 1, 2, 3))
	answered("answered-joint", joins(2, counts(2, 1, 2, 3), counts(1, 4)))
	answered("answered-wide", counts(3, wide...))
	return all
}

func invalidRules() (all []*ruling) {
	invalid := func(name string, q waitlist.Quorum) { all = append(all, &ruling{name: name, quorum: q, invalid: true}) }
	invalid("zero", waitlist.Quorum{})
	invalid("empty-side", waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.Majority()))
	invalid("repeated", waitlist.Majority(1, 2, 1))
	invalid("answered-part", waitlist.AllOf(waitlist.Majority(1), waitlist.Answered(waitlist.Majority(1, 2, 3))))
	invalid("answered-nobody", waitlist.Answered(waitlist.Majority()))
	invalid("external-part", waitlist.AtLeastOf(1, waitlist.External(), waitlist.Majority(1)))
	return all
}

// verdict evaluates a rule by its definition. Rules are monotone, so whether it can still be reached is
// whether it would be, if all that have not refused acked.
func (r *ruling) verdict(acked, refused func(waitlist.PeerID) bool) waitlist.Verdict {
	switch {
	case r.external:
		return waitlist.Undecided
	case r.answered:
		if r.tree.met(func(p waitlist.PeerID) bool { return acked(p) || refused(p) }) {
			return waitlist.Reached
		}
		return waitlist.Undecided
	case r.tree.met(acked):
		return waitlist.Reached
	case r.tree.met(func(p waitlist.PeerID) bool { return acked(p) || !refused(p) }):
		return waitlist.Undecided
	}
	return waitlist.Unreachable
}

func (r *ruling) has(peer waitlist.PeerID) bool { return slices.Contains(r.peers, peer) }
