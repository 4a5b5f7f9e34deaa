package watch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist/internal/health"
)

// peerLeases bounds the label peer of the gauges and of the counters of results. Unlike [Names] it
// reassigns labels, so that a peer in trouble is named however many came before it. The counters
// that [Names] bounds cannot follow: their sums must not fall, and OpenTelemetry cannot delete
// those of a [Sink].
type peerLeases struct {
	max  int
	held map[string]bool
}

// admit gives a name a label if one is free.
func (ls *peerLeases) admit(name string) {
	if len(ls.held) < ls.max && name != Other {
		ls.held[name] = true
	}
}

func (ls *peerLeases) label(name string) string {
	if ls.held[name] {
		return name
	}
	return Other
}

// claim is how much a peer needs a label.
type claim int

const (
	retired claim = iota // no list reports it
	present
	unhealthy
)

func claimOf(state health.State) claim {
	if state != health.OK {
		return unhealthy
	}
	return present
}

// reassign gives the labels to the strongest claims, and returns the names that lose theirs. In a
// tie the holder stays.
func (ls *peerLeases) reassign(claims map[string]claim) (evicted []string) {
	var waiting []string
	for name := range claims {
		if !ls.held[name] && name != Other {
			waiting = append(waiting, name)
		}
	}
	weakestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(claims[a], claims[b]), cmp.Compare(a, b)) }
	slices.SortFunc(waiting, weakestFirst)
	slices.Reverse(waiting)
	for i, holder := range slices.SortedFunc(maps.Keys(ls.held), weakestFirst) {
		if i == len(waiting) || claims[waiting[i]] <= claims[holder] {
			break
		}
		delete(ls.held, holder)
		ls.held[waiting[i]], evicted = true, append(evicted, holder)
	}
	return evicted
}

// reassignPeersLocked updates the leases by the sums of a scrape, and ends the series of the peers
// that lose theirs.
func (c *Collector) reassignPeersLocked(sums map[*lease]*gauges) {
	claims := map[string]claim{}
	for _, sum := range sums {
		for p := range sum.peers {
			claims[p.name] = max(claims[p.name], claimOf(p.state))
		}
	}
	for _, name := range c.peerLeases.reassign(claims) {
		for _, g := range c.groups {
			for _, m := range peerTotals[leasedFrom:] {
				delete(g.counters, m.of(g.label, name))
			}
		}
	}
}
