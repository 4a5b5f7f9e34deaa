package oracle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// peerTotals is what Peers must report of a peer. A list may leave out a response that matches no counted request, so
// Answers lies between matched and responses.
type peerTotals[K comparable] struct {
	requests, matched, responses uint64
	outstanding                  map[K]bool
}

func (o *oracle[K]) countRequest(key K, peer waitlist.PeerID) {
	if !o.tracksPeers {
		return
	}
	if o.totals[peer] == nil {
		o.totals[peer] = &peerTotals[K]{outstanding: map[K]bool{}}
	}
	o.totals[peer].requests++
	o.totals[peer].outstanding[key] = true
}

func (o *oracle[K]) countResponse(key K, peer waitlist.PeerID) {
	t := o.totals[peer]
	if t == nil {
		return
	}
	t.responses++
	if t.outstanding[key] {
		t.matched++
		delete(t.outstanding, key)
	}
}

func (o *oracle[K]) peerUp(peer waitlist.PeerID) {
	if o.down[peer] != nil {
		delete(o.down, peer)
		delete(o.totals, peer)
	}
}

func (o *oracle[K]) comparePeers(got []waitlist.PeerStatus) error {
	listed := slices.AppendSeq(slices.Collect(maps.Keys(o.down)), maps.Keys(o.totals))
	slices.Sort(listed)
	if listed = slices.Compact(listed); len(got) != len(listed) {
		return fmt.Errorf("peers are %+v, want %v", got, listed)
	}
	for i, peer := range listed {
		var want peerTotals[K]
		if t := o.totals[peer]; t != nil {
			want = *t
		}
		p := got[i]
		if p.Peer != peer || p.Down != o.down[peer] || p.Requests != want.requests || p.Answers < want.matched || p.Answers > want.responses {
			return fmt.Errorf("status is %+v, want peer %d, down: %v, totals %+v", p, peer, o.down[peer], want)
		}
	}
	return nil
}
