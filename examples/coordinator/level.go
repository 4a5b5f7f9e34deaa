//go:build unix

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
)

// A Level is how many replicas, and where, have to answer before a request is
// answered.
type Level string

const (
	One         Level = "ONE"          // any replica
	Two         Level = "TWO"          // any two
	Quorum      Level = "QUORUM"       // more than half of all, wherever they are
	All         Level = "ALL"          // every one
	LocalQuorum Level = "LOCAL_QUORUM" // more than half of those in the coordinator's datacentre
	EachQuorum  Level = "EACH_QUORUM"  // more than half in every datacentre
)

var levels = []Level{One, Two, Quorum, All, LocalQuorum, EachQuorum}

func parseLevel(s string) (Level, error) {
	l := Level(strings.ToUpper(s))
	if !slices.Contains(levels, l) {
		return "", fmt.Errorf("no such level: %q (there are %v)", s, levels)
	}
	return l, nil
}

// rules turns the levels into quorum trees over the replicas of each datacentre.
// A quorum sorts and allocates when it is built and is free to share afterwards, so
// this is done once and not for each request.
func rules(local string, members map[string][]waitlist.PeerID) (map[Level]waitlist.Quorum, error) {
	var everyone []waitlist.PeerID
	var majorities []waitlist.Quorum
	for _, peers := range members {
		everyone = append(everyone, peers...)
		majorities = append(majorities, waitlist.Majority(peers...))
	}
	rules := map[Level]waitlist.Quorum{
		One:         waitlist.AtLeast(1, everyone...),
		Two:         waitlist.AtLeast(2, everyone...),
		Quorum:      waitlist.Majority(everyone...),
		All:         waitlist.All(everyone...),
		LocalQuorum: localMajority(everyone, members[local]),
		EachQuorum:  waitlist.AllOf(majorities...),
	}
	// A level that no set of answers can satisfy is a mistake in the configuration
	// and is found at the start, not by the first client that asks for it.
	for _, l := range levels {
		if err := rules[l].Err(); err != nil {
			return nil, fmt.Errorf("level %v: %w", l, err)
		}
	}
	return rules, nil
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
