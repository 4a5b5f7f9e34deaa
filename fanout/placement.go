package fanout

import (
	"encoding/binary"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/slicepool"
)

// placement is the items of a Batch or Gather, and what is known of each. Its flat slices make the number of allocations
// independent of the number of items.
type placement struct {
	items    []item
	replicas []replica // those of item 0, then of item 1, and so on
	shapes   []*shape
	counters int32 // the length of all items' rows together; see shape
}

type item struct {
	first, size int32 // its part of replicas
	shape       int32 // an index into shapes
	row         int32 // where its counters start
	heard       int32 // responses that count; later ones than the deciding one do not
	state       itemState
}

type itemState uint8

const (
	itemOpen itemState = iota
	itemMet
	itemFailed
	itemUnsent // rejected, or decided by skipped peers
)

// replica is one item at one peer.
type replica struct {
	rpc     int32 // the RPC that carries it, for flight.at; its peer's entry until it is sent
	nth     int32 // its position among the items of that RPC
	arrival int32 // 1 for the item's first response, and so on; 0 if none was counted
	failed  bool
	class   waitlist.Class // of the failure
}

// load is the items of one peer, or of one RPC.
type load struct {
	items    []int   // ascending
	replicas []int32 // of each item, as an index into placement.replicas
}

var (
	itemPool    slicepool.Pool[item]
	replicaPool slicepool.Pool[replica]
	int32Pool   slicepool.Pool[int32]
)

func (pl *placement) replicasOf(it *item) []replica { return pl.replicas[it.first:][:it.size] }

// assign groups the open items by peer, with a counting sort. The loads share the arrays of all.
func (pl *placement) assign(loads []load, all load) {
	sizes := make([]int32, len(loads))
	for _, r := range pl.replicas {
		sizes[r.rpc]++
	}
	next, start := make([]int32, len(loads)), int32(0)
	for peer, size := range sizes {
		next[peer], start = start, start+size
	}
	clear(sizes)
	for index := range pl.items {
		it := &pl.items[index]
		for at := it.first; at < it.first+it.size && it.state == itemOpen; at++ {
			r := &pl.replicas[at]
			r.nth = sizes[r.rpc]
			sizes[r.rpc]++
			all.items[next[r.rpc]+r.nth], all.replicas[next[r.rpc]+r.nth] = index, at
		}
	}
	for peer, from := range next {
		to := from + sizes[peer]
		loads[peer] = load{all.items[from:to:to], all.replicas[from:to]}
	}
}

// placer builds a placement, one item at a time.
type placer[P comparable] struct {
	placement
	zones    zoning[P]
	expected int // items

	peers []placedPeer[P] // in order of first mention
	index map[P]int32     // into peers

	known     map[shapeKey]int32 // into shapes
	last      shapeKey           // saves the lookup if there are no zones
	lastShape int32

	// Memory for shapeOf.
	numbering zoneNumbering
	zoneOf    []int32
	zoneKey   []byte
}

// shapeKey is what an item's shape depends on.
type shapeKey struct {
	need, peers int
	zones       string // the zone of each replica, encoded
}

type placedPeer[P comparable] struct {
	name   P
	zone   string
	latest int // the last item that named it
}

func newPlacer[P comparable](n int, zones zoning[P]) *placer[P] {
	const usualPeers, mostUpFront = 100, 1 << 20
	pl := &placer[P]{zones: zones, expected: min(n, mostUpFront), known: map[shapeKey]int32{}}
	pl.peers = make([]placedPeer[P], 0, min(usualReplicas*pl.expected, usualPeers))
	pl.items = itemPool.Get(pl.expected)[:0]
	pl.replicas = replicaPool.Get(usualReplicas * pl.expected)[:0]
	pl.index = make(map[P]int32, cap(pl.peers))
	return pl
}

// add places the next item, unless it is invalid.
func (pl *placer[P]) add(names []P, need int) *Error {
	first := len(pl.replicas)
	if size := first + len(names); size > cap(pl.replicas) {
		pl.replicas = replicaPool.Resize(pl.replicas, size)[:first]
	}
	replicas := pl.replicas[first:][:len(names)]
	for i, name := range names {
		at, known := pl.index[name]
		if !known {
			at = pl.addPeer(name)
		} else if pl.peers[at].latest == len(pl.items) {
			return repeatedPeer(name)
		}
		pl.peers[at].latest, replicas[i].rpc = len(pl.items), at
	}
	shape, err := pl.shapeOf(need, names, replicas)
	if err == nil {
		pl.items = append(pl.items, item{first: int32(first), size: int32(len(names)), shape: shape, row: pl.counters})
		pl.replicas = pl.replicas[:first+len(names)]
		pl.counters += int32(len(pl.shapes[shape].toMeet))
	}
	return err
}

func (pl *placer[P]) addPeer(name P) int32 {
	p, at := placedPeer[P]{name: name}, int32(len(pl.peers))
	if pl.zones.zone != nil {
		p.zone = pl.zones.zone(name)
	}
	pl.index[name], pl.peers = at, append(pl.peers, p)
	return at
}

// shapeOf returns the index of an item's shape.
func (pl *placer[P]) shapeOf(need int, names []P, replicas []replica) (int32, *Error) {
	if pl.zones.zone != nil {
		pl.numbering.reset()
		pl.zoneOf, pl.zoneKey = pl.zoneOf[:0], pl.zoneKey[:0]
		for _, r := range replicas {
			zone := pl.numbering.of(pl.peers[r.rpc].zone)
			pl.zoneOf, pl.zoneKey = append(pl.zoneOf, zone), binary.AppendUvarint(pl.zoneKey, uint64(zone))
		}
	} else if len(names) > 0 && need == pl.last.need && len(names) == pl.last.peers {
		return pl.lastShape, nil
	}
	at, known := pl.known[shapeKey{need, len(names), string(pl.zoneKey)}]
	if !known {
		positions := make([]uint64, len(names))
		for i := range positions {
			positions[i] = uint64(i)
		}
		rule, err := pl.zones.rule(need, names, positions, pl.zoneOf)
		if err != nil {
			return 0, err
		}
		at = int32(len(pl.shapes))
		pl.known[shapeKey{need, len(names), string(pl.zoneKey)}] = at
		pl.shapes = append(pl.shapes, newShape(rule, slices.Clone(pl.zoneOf)))
	}
	pl.last, pl.lastShape = shapeKey{need: need, peers: len(names)}, at
	return at, nil
}
