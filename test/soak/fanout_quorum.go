package main

import (
	"cmp"
	"strconv"

	"github.com/waitlist-go/waitlist"
)

// item is the quorum of a Call, or of one item of a Batch or Gather.
type item struct {
	zoning
	peers           []int
	need            int // the number of zones needed; 0 means a majority
	equal, answered bool
}

// zoning is fanout's Zone and PerZone. In the zero value, each peer is its own zone.
type zoning struct {
	zone    func(int) string
	perZone func(int) int
}

func (z zoning) needOf(peers []int) int {
	if z.perZone == nil {
		return len(peers)
	}
	return z.perZone(len(peers))
}

func (it item) zones() map[string][]int {
	zones := map[string][]int{}
	for _, peer := range it.peers {
		label := strconv.Itoa(peer)
		if it.zone != nil {
			label = it.zone(peer)
		}
		zones[label] = append(zones[label], peer)
	}
	return zones
}

// met reports whether the peers for which votes returns true form a quorum. It shares no code with
// the library, so that it is an independent check.
func (it item) met(votes func(peer int) bool) bool {
	zones, won := it.zones(), 0
	for _, peers := range zones {
		n := 0
		for _, peer := range peers {
			if votes(peer) {
				n++
			}
		}
		if n >= it.needOf(peers) {
			won++
		}
	}
	return won >= cmp.Or(it.need, majority(len(zones)))
}

// quorum converts the item to a waitlist.Quorum, with peer ids from roster.
func (it item) quorum(roster *waitlist.Roster[int]) waitlist.Quorum {
	var parts []waitlist.Quorum
	for _, peers := range it.zones() {
		parts = append(parts, waitlist.AtLeast(it.needOf(peers), roster.IDs(peers...)...))
	}
	q := waitlist.AtLeastOf(cmp.Or(it.need, majority(len(parts))), parts...)
	if it.answered {
		return waitlist.Answered(q)
	}
	return q
}
