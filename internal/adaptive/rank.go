package adaptive

import (
	"cmp"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// A peer is avoided if its cost is more than tolerance times the cost of the fastest quorum.
const tolerance = 3

// Candidate is a peer that a call may use.
type Candidate struct {
	Peer, Member int32 // its indexes among the peers of the call, and in the rule
	Cost         time.Duration
	Serving      bool // as in Peer
	Avoided      bool // set by Rank

	place int32 // in the caller's order
	paid  bool  // it has made a deposit for the call's last hedge
}

// Rank marks the candidates to avoid, and moves them to the end, the cheapest of them first. In a
// trial, Rank marks them but keeps the order.
func Rank(candidates []Candidate, rule *threshold.Rule, trial bool) {
	lowest, highest := maxCost, time.Duration(0)
	for i, c := range candidates {
		candidates[i].place, lowest, highest = int32(i), min(lowest, c.Cost), max(highest, c.Cost)
	}
	if highest <= tolerance*lowest {
		return
	}

	slices.SortFunc(candidates, func(a, b Candidate) int { return cmp.Compare(a.Cost, b.Cost) })
	fastest := slices.Grow(make([]uint64, 0, 16), rule.Words())[:rule.Words()]
	limit, met := time.Duration(0), false
	for i, c := range candidates {
		if !met {
			threshold.Put(fastest, int(c.Member))
			limit, met = tolerance*c.Cost, rule.Met(fastest, nil)
		}
		candidates[i].Avoided = c.Cost > limit
	}
	if trial {
		limit = highest
	}
	slices.SortFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(max(a.Cost, limit), max(b.Cost, limit)), cmp.Compare(a.place, b.place))
	})
}
