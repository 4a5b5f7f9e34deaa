package link

import (
	"slices"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Overloaded reports whether any peer is behind, by one atomic load.
func (t *Table) Overloaded() bool { return t.overload.Load() != nil }

// Bottleneck returns the members of a quorum that are behind, if the others cannot meet it. Otherwise it returns nil.
//
// A member that is down or has no connection does not help, except that being down is an answer under Answered. Neither is
// ever part of the bottleneck, so an outage alone rejects nothing.
func (t *Table) Bottleneck(rule *threshold.Rule, down *peermap.Down) (behind []uint64) {
	var space [16]uint64 // allocates above 1,024 members
	helpers := slices.Grow(space[:0], rule.Words())[:rule.Words()]
	unfit := t.overload.Load()
	for i, peer := range rule.Members {
		switch isDown, why := down.Reason(peer) != nil, unfit.Reason(peer); {
		case isDown && rule.Answered, !isDown && why == nil:
			threshold.Put(helpers, i)
		case !isDown && why == errBehind:
			behind = append(behind, peer)
		}
	}
	if behind == nil || rule.Met(helpers, nil) {
		return nil
	}
	return behind
}
