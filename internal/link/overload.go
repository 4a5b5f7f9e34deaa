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
	var space [48]uint64 // allocates above 1,024 members
	n := rule.Words()
	sets := slices.Grow(space[:0], 3*n)[:3*n]
	available, behind, reachable := sets[:n], sets[n:2*n], sets[2*n:]

	t.mu.Lock()
	defer t.mu.Unlock()
	t.sortLocked(rule, down, available, behind)
	for i := range reachable {
		reachable[i] = available[i] | behind[i]
	}
	if !rule.Met(reachable, nil) {
		return nil
	}
	rule.KeepContributors(reachable)
	for i := range behind {
		behind[i] &= reachable[i] // a member without a vote is never needed
	}
	if !rule.Answered {
		t.dropNackingLocked(rule.Members, available, behind)
	}
	if rule.Met(available, nil) {
		return nil
	}
	for i, peer := range rule.Members {
		if threshold.Has(behind, i) {
			needed = append(needed, peer)
		}
	}
	return needed
}

// sortLocked fills in the set of members that are available, and the set of those that are behind.
// Under Answered, a member that is down is available, since that counts as its response.
func (t *Table) sortLocked(rule *threshold.Rule, down *peermap.Down, available, behind []uint64) {
	for i, peer := range rule.Members {
		links := t.byPeer[peer]
		switch {
		case down.Reason(peer) != nil:
			if rule.Answered {
				threshold.Put(available, i)
			}
		case isBehind(links):
			threshold.Put(behind, i)
		case len(links) == 0: // it is reached in another way
			threshold.Put(available, i)
		case slices.ContainsFunc(links, (*Link).isOpenOrExpected):
			threshold.Put(available, i)
		}
	}
}

func (l *Link) isOpenOrExpected() bool { return l.status.Open || time.Now().Before(l.status.Expected) }

// dropNackingLocked takes out of available each member whose nacks swamp a member that is behind.
func (t *Table) dropNackingLocked(members, available, behind []uint64) {
	var swamped []*Link
	for i, peer := range members {
		if !threshold.Has(behind, i) {
			continue
		}
		for _, l := range t.byPeer[peer] {
			if l.served > 0 {
				swamped = append(swamped, l)
			}
		}
	}
	if len(swamped) == 0 {
		return
	}
	common := t.commonNackShareLocked(members, available)
	for i, peer := range members {
		for _, nacking := range t.byPeer[peer] {
			if slices.ContainsFunc(swamped, func(l *Link) bool { return nacking.swamps(l, common) }) {
				threshold.Drop(available, i)
			}
		}
	}
}

// commonNackShareLocked returns the share of nacks that all available members give, or zero if
// there are no two members to compare.
func (t *Table) commonNackShareLocked(members, available []uint64) float64 {
	compared, lowest := 0, 1.0
	for i, peer := range members {
		links := t.byPeer[peer]
		if !threshold.Has(available, i) || len(links) == 0 {
			continue
		}
		compared++
		for _, l := range links {
			lowest = min(lowest, l.nackShare)
		}
	}
	if compared < 2 {
		return 0
	}
	return lowest
}

// swamps reports whether the nacks of l are what swamps other, and whether rejecting requests would
// help. common is the share of nacks that all available members give.
//
// Nacks that the other members give too, such as conflicts, are the fault of the requests. The
// swamped peer's own share can understate those, because it is not sent the requests that have
// already failed. The rest is the share of requests that need the swamped peer. If no request is
// rejected, all of those time out, and 1-needed of the load succeeds. If the load is cut to what
// that peer can take, served/needed of it succeeds.
func (l *Link) swamps(other *Link, common float64) bool {
	const noise = 0.25
	needed := l.nackShare - max(other.nackShare, common)
	return needed > noise && other.served/needed >= 1-needed
}
