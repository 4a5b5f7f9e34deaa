package main

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

// A ring is a consistent hash ring, sorted by hash.
type ring []token

type token struct {
	hash  uint64
	owner *peer
}

func (r *ring) add(p *peer) {
	for i := range 64 { // many tokens per node even out the load
		*r = append(*r, token{xxhash.Sum64String(fmt.Sprint(p, "/", i)), p})
	}
	slices.SortFunc(*r, func(a, b token) int { return cmp.Compare(a.hash, b.hash) })
}

// replicas returns the first three distinct nodes clockwise from key.
func (r ring) replicas(key string) (peers []*peer) {
	hash := xxhash.Sum64String(key)
	start := sort.Search(len(r), func(i int) bool { return r[i].hash >= hash })
	for i := 0; i < len(r) && len(peers) < 3; i++ {
		if p := r[(start+i)%len(r)].owner; !slices.Contains(peers, p) {
			peers = append(peers, p)
		}
	}
	return peers
}
