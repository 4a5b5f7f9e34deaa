package waitlistotel

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist/contrib/internal/watch"
)

// order decides which series stay within the SDK's cardinality limit. In each collection the SDK
// keeps those that are observed first, and merges the rest. A sum that moves into the merged series
// is counted again as a delta, so older series come first.
type order struct {
	mu     sync.Mutex     // readers may collect concurrently
	series []watch.Series // of the last collection, oldest first
}

// of returns the series of a collection in the order in which to observe them.
func (o *order) of(samples watch.Samples) []watch.Series {
	var unhealthy, otherStates, rest []watch.Series
	for _, s := range o.oldestFirst(samples) {
		ok := s
		ok.Labels[1] = "ok"
		switch {
		case s.Metric.Name != "waitlist.peer.state" || samples[ok] == 1:
			rest = append(rest, s)
		case samples[s] == 1:
			unhealthy = append(unhealthy, s)
		default:
			otherStates = append(otherStates, s)
		}
	}
	return slices.Concat(unhealthy, otherStates, rest)
}

// oldestFirst orders series by the collection in which they appeared, and then by their attributes.
func (o *order) oldestFirst(samples watch.Samples) []watch.Series {
	o.mu.Lock()
	defer o.mu.Unlock()
	all, fresh := make([]watch.Series, 0, len(samples)), maps.Clone(samples)
	for _, s := range o.series {
		if _, current := fresh[s]; current {
			all = append(all, s)
			delete(fresh, s)
		}
	}
	o.series = append(all, slices.SortedFunc(maps.Keys(fresh), func(a, b watch.Series) int {
		return cmp.Or(cmp.Compare(a.List, b.List), slices.Compare(a.Labels[:], b.Labels[:]))
	})...)
	return o.series
}
