package main

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

const zonesPerKey = 3

// A ring is an immutable consistent hash ring, sorted by hash.
//
// newRing derives a node's tokens from its name, but a node that replaces another inherits the
// tokens of the old node. After a replacement, newRing would therefore send some keys to nodes that
// do not have them. To restart a coordinator, store each token's hash and owner, and load them.
type ring []token

type token struct {
	hash   uint64
	owners []*peer // one node or, while it is being replaced, two of the same zone
}

func newRing(peers []*peer) (r ring) {
	for _, p := range peers {
		for i := range 64 { // many tokens per node even out the load
			r = append(r, token{xxhash.Sum64String(fmt.Sprint(p, "/", i)), []*peer{p}})
		}
	}
	slices.SortFunc(r, func(a, b token) int { return cmp.Compare(a.hash, b.hash) })
	return r
}

// replicas returns the owners of the first token of each zone, clockwise from key.
func (r ring) replicas(key string) (peers []*peer) {
	hash := xxhash.Sum64String(key)
	start := sort.Search(len(r), func(i int) bool { return r[i].hash >= hash })
	var zones []string
	for i := 0; i < len(r) && len(zones) < zonesPerKey; i++ {
		if owners := r[(start+i)%len(r)].owners; !slices.Contains(zones, owners[0].zone) {
			zones, peers = append(zones, owners[0].zone), append(peers, owners...)
		}
	}
	return peers
}

// reassign returns a ring in which the tokens of from have other owners.
func (r ring) reassign(from *peer, to ...*peer) ring {
	r = slices.Clone(r)
	for i := range r {
		if r[i].owners[0] == from {
			r[i].owners = to
		}
	}
	return r
}

// peers returns all nodes, sorted by name.
func (r ring) peers() (peers []*peer) {
	for _, t := range r {
		peers = append(peers, t.owners...)
	}
	slices.SortFunc(peers, func(a, b *peer) int { return cmp.Compare(a.name, b.name) })
	return slices.Compact(peers)
}
