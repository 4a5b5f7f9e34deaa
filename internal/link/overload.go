package link

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Overloaded reports whether any peer is behind, by one atomic load.
func (t *Table) Overloaded() bool { return t.overloaded.Load() }

// Bottleneck returns the members that are behind and that a quorum needs. It returns nil if the
// available members can meet the quorum. It also returns nil if the quorum cannot be met even with
// the members that are behind, so an outage alone rejects nothing.
func (t *Table) Bottleneck(rule *threshold.Rule, down *peermap.Down) (needed []uint64) {
	var space [32]uint64 // allocates above 1,024 members
	sets := slices.Grow(space[:0], 2*rule.Words())[:2*rule.Words()]
	available, reachable := sets[:rule.Words()], sets[rule.Words():]
	t.sort(rule, down, available, reachable)
	if rule.Met(available, nil) || !rule.Met(reachable, nil) {
		return nil
	}
	rule.KeepContributors(reachable)
	for i, peer := range rule.Members {
		if threshold.Has(reachable, i) && !threshold.Has(available, i) {
			needed = append(needed, peer)
		}
	}
	return needed
}

// sort fills in the set of members that are available, and the set of those that are available or
// behind. Under Answered, a member that is down is available, since that counts as its response.
func (t *Table) sort(rule *threshold.Rule, down *peermap.Down, available, reachable []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maxNackShare := t.maxNackShareLocked(rule)
	for i, peer := range rule.Members {
		_, isBehind := t.behind[peer]
		isDown := down.Reason(peer) != nil
		switch {
		case isDown && !rule.Answered:
		case isBehind && !isDown:
			threshold.Put(reachable, i)
		case isDown || t.availableLocked(peer, maxNackShare):
			threshold.Put(available, i)
			threshold.Put(reachable, i)
		}
	}
}

// maxNackShareLocked returns the share of nacks above which a member is unavailable. Nacks count
// against a member only if a swamped member has to make up for them, and gives far fewer itself.
// Nacks that all members give, such as conflicts, are the fault of the requests.
func (t *Table) maxNackShareLocked(rule *threshold.Rule) float64 {
	const margin = 0.25
	limit := 1.0
	for _, peer := range rule.Members {
		for _, l := range t.byPeer[peer] {
			if l.swamped && !rule.Answered {
				limit = min(limit, l.nackShare+margin)
			}
		}
	}
	return limit
}

// availableLocked reports whether a peer that is neither down nor behind can be expected to help a
// new request. A peer without a link is reached in another way, and can.
func (t *Table) availableLocked(peer uint64, maxNackShare float64) bool {
	links := t.byPeer[peer]
	return len(links) == 0 || slices.ContainsFunc(links, func(l *Link) bool {
		if l.status.Open {
			return l.nackShare <= maxNackShare
		}
		return time.Now().Before(l.status.Expected)
	})
}
