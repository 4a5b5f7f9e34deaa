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
	if !rule.Met(reachable, nil) { // an outage: the request may wait for the peers to return
		return nil
	}
	rule.KeepContributors(reachable)
	for i := range behind {
		behind[i] &= reachable[i] // a member without a vote is never needed
	}
	if !rule.Answered { // under Answered a nack counts toward the quorum, so it swamps nobody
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
		case len(links) == 0: // the peer has no Run, so nothing is known against it
			threshold.Put(available, i)
		case slices.ContainsFunc(links, (*Link).isAvailable):
			threshold.Put(available, i)
		}
	}
}

func (l *Link) isAvailable() bool { return l.status.CountsForAdmission(time.Now) }

// dropNackingLocked takes out of available each member whose nacks swamp a member that is behind.
func (t *Table) dropNackingLocked(members, available, behind []uint64) {
	for i, peer := range members {
		if !threshold.Has(behind, i) {
			continue
		}
		for _, swamped := range t.byPeer[peer] {
			if !swamped.swamping.isSwamped() {
				continue
			}
			for j, other := range members {
				if slices.ContainsFunc(t.byPeer[other], swamped.isSwampedBy) {
					threshold.Drop(available, j)
				}
			}
		}
	}
}

// isSwampedBy reports whether the nacks of other are what swamps l, and whether rejecting requests
// would help.
//
// Conflicts are the fault of the requests. The rest of other's nacks is the share of requests that
// need l. If no request is rejected, only those that other acks succeed. If the load is cut to what
// l can take, Served/needed of the load is accepted, and all of that but the conflicts succeeds.
func (l *Link) isSwampedBy(other *Link) bool {
	const noise = 0.25 // the shares are estimates, so a smaller difference proves nothing
	needed := other.nackShare - l.swamping.Conflicts
	if needed <= noise {
		return false
	}
	accepted := l.swamping.Served / needed
	return accepted*(1-l.swamping.Conflicts) >= 1-other.nackShare
}
