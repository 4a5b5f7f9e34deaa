//go:build unix

package main

import (
	"fmt"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
)

// quorums builds the quorum of each level. They are built once, and shared by all requests.
func quorums(local string, members map[string][]waitlist.PeerID) (map[api.Level]waitlist.Quorum, error) {
	var everyone []waitlist.PeerID
	var majorities []waitlist.Quorum
	for _, peers := range members {
		everyone = append(everyone, peers...)
		majorities = append(majorities, waitlist.Majority(peers...))
	}
	quorums := map[api.Level]waitlist.Quorum{
		api.One:         waitlist.AtLeast(1, everyone...),
		api.Two:         waitlist.AtLeast(2, everyone...),
		api.Quorum:      waitlist.Majority(everyone...),
		api.All:         waitlist.All(everyone...),
		api.LocalQuorum: localMajority(everyone, members[local]),
		api.EachQuorum:  waitlist.AllOf(majorities...),
	}
	// Report an unsatisfiable level at startup.
	for _, l := range api.Levels {
		if err := quorums[l].Err(); err != nil {
			return nil, fmt.Errorf("level %v: %w", l, err)
		}
	}
	return quorums, nil
}

// localMajority gives no vote to remote replicas. They are members all the same, so that
// they get writes and hints too.
func localMajority(everyone, local []waitlist.PeerID) waitlist.Quorum {
	votes := make(map[waitlist.PeerID]uint64)
	for _, peer := range everyone {
		votes[peer] = 0
	}
	for _, peer := range local {
		votes[peer] = 1
	}
	return waitlist.Weighted(uint64(len(local)/2+1), votes)
}

// neededFirst moves the nearest replicas that make a quorum to the front. A hedged call
// starts with a prefix, which at EACH_QUORUM would otherwise hold every local replica.
func neededFirst(quorum waitlist.Quorum, nearest []waitlist.PeerID) []waitlist.PeerID {
	needed := nearest
	var spare []waitlist.PeerID
	for i, peer := range slices.Backward(nearest) {
		if rest := slices.Concat(needed[:i], needed[i+1:]); quorum.Verdict(rest, nil) == waitlist.Reached {
			needed, spare = rest, slices.Insert(spare, 0, peer)
		}
	}
	return slices.Concat(needed, spare)
}
