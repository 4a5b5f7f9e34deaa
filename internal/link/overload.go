package link

import (
	"slices"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Overloaded reports whether any peer is behind, by one atomic load.
func (t *Table) Overloaded() bool { return t.behind.Load() != nil }

// Bottleneck returns the members of a quorum that are behind, if the others cannot meet it. Otherwise it returns nil.
//
// A member that is down or has no connection does not help, except that being down is an answer under Answered. Neither is
// ever part of the bottleneck, so an outage alone rejects nothing. A member without a link is reached in another way, and helps.
func (t *Table) Bottleneck(rule *threshold.Rule, down *peermap.Down) (needed []uint64) {
	var space [16]uint64 // allocates above 1,024 members
	helpers := slices.Grow(space[:0], rule.Words())[:rule.Words()]
	behind, away := t.behind.Load(), t.away.Load()
	for i, peer := range rule.Members {
		switch {
		case down.Reason(peer) != nil:
			if rule.Answered {
				threshold.Put(helpers, i)
			}
		case behind.Reason(peer) != nil:
			needed = append(needed, peer)
		case away.Reason(peer) == nil:
			threshold.Put(helpers, i)
		}
	}
	if needed == nil || rule.Met(helpers, nil) {
		return nil
	}
	return needed
}
