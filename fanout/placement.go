package fanout

import (
	"encoding/binary"
	"math"

	"github.com/waitlist-go/waitlist/internal/slicepool"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// placement says which items go to which peers, in both directions. Its flat slices make the number of allocations
// independent of the number of items.
type placement struct {
	items    []item
	rules    []*threshold.Rule // their members are positions among an item's replicas
	replicas []int32           // indexes of peers: those of item 0, then of item 1, and so on
	shares   []share           // by peer
	assigned []int             // indexes into items: those of peer 0, then of peer 1, and so on
	nth      []int32           // beside replicas: the item's position among those of that peer
}

var (
	itemPool  slicepool.Pool[item]
	indexPool slicepool.Pool[int32]
)

// recycle gives up all but what itemsOf needs, which stragglers may still call.
func (pl *placement) recycle() {
	itemPool.Put(pl.items)
	indexPool.Put(pl.replicas)
	indexPool.Put(pl.nth)
	pl.items, pl.replicas, pl.nth = nil, nil, nil
}

type item struct {
	end     int32 // of its part of replicas
	rule    int32 // an index into rules
	counted int32 // how many of the flight's responses had been counted when it was decided, or stillOpen

	// missing is the number of successes that it still needs, as long as that is all there is to know: its quorum is
	// a plain count, and nothing has failed. Otherwise it is 0, and a ballot judges each response.
	missing int32
}

const stillOpen = math.MaxInt32

func (it item) decided() bool { return it.counted != stillOpen }

// share is one peer's part of assigned.
type share struct{ start, size int32 }

// assign groups the undecided items by peer, with a counting sort.
func (pl *placement) assign() {
	clear(pl.shares)
	for _, peer := range pl.replicas {
		pl.shares[peer].size++
	}
	var start int32
	for i, s := range pl.shares {
		pl.shares[i] = share{start: start}
		start += s.size
	}
	for i, it := range pl.items {
		for at := pl.startOf(i); at < it.end && !it.decided(); at++ {
			s := &pl.shares[pl.replicas[at]]
			pl.assigned[s.start+s.size], pl.nth[at] = i, s.size
			s.size++
		}
	}
}

// startOf returns where an item's part of replicas begins.
func (pl *placement) startOf(item int) int32 {
	if item == 0 {
		return 0
	}
	return pl.items[item-1].end
}

func (pl *placement) replicasOf(item int) []int32 {
	return pl.replicas[pl.startOf(item):pl.items[item].end]
}

func (pl *placement) itemsOf(peer int) []int {
	s := pl.shares[peer]
	return pl.assigned[s.start:][:s.size:s.size]
}

// placer builds a placement, one item at a time.
type placer[P comparable] struct {
	placement
	zones    zoning[P]
	expected int // items

	peers []placedPeer[P] // in order of first mention
	index map[P]int32     // into peers

	shapes   map[shape]int32 // into rules
	last     shape           // spares the lookup if there are no zones
	lastRule int32

	// Memory for ruleFor.
	zoneOf  []int32
	zoneKey []byte
}

// shape is what an item's rule depends on.
type shape struct {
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
	pl := &placer[P]{zones: zones, expected: min(n, mostUpFront), shapes: map[shape]int32{}}
	pl.peers = make([]placedPeer[P], 0, min(usualReplicas*pl.expected, usualPeers))
	pl.items = itemPool.Get(pl.expected)[:0]
	pl.index = make(map[P]int32, cap(pl.peers))
	return pl
}

// add places the next item, unless it is invalid.
func (pl *placer[P]) add(names []P, need int) *Error {
	if pl.replicas == nil { // the others are likely to have as many replicas
		pl.replicas = indexPool.Get(min(max(len(names), usualReplicas), 16) * pl.expected)[:0]
	}
	replicas := pl.replicas
	for _, name := range names {
		at, known := pl.index[name]
		if !known {
			at = pl.addPeer(name)
		} else if pl.peers[at].latest == len(pl.items) {
			return repeatedPeer(name)
		}
		pl.peers[at].latest = len(pl.items)
		replicas = append(replicas, at)
	}
	rule, err := pl.ruleFor(need, names, replicas[len(pl.replicas):])
	if err == nil {
		pl.replicas = replicas
		pl.items = append(pl.items, item{end: int32(len(replicas)), rule: rule, counted: stillOpen, missing: int32(pl.rules[rule].Need)})
	}
	return err
}

// addRejected adds an item that goes to no peer.
func (pl *placer[P]) addRejected() {
	pl.items = append(pl.items, item{end: int32(len(pl.replicas))})
}

func (pl *placer[P]) addPeer(name P) int32 {
	p, at := placedPeer[P]{name: name}, int32(len(pl.peers))
	if pl.zones.zone != nil {
		p.zone = pl.zones.zone(name)
	}
	pl.index[name], pl.peers = at, append(pl.peers, p)
	return at
}

// ruleFor returns the index of an item's rule.
func (pl *placer[P]) ruleFor(need int, names []P, replicas []int32) (int32, *Error) {
	if pl.zones.zone != nil {
		pl.zoneOf = numberZones(pl.zoneOf[:0], replicas, func(peer int32) string { return pl.peers[peer].zone })
		pl.zoneKey = pl.zoneKey[:0]
		for _, zone := range pl.zoneOf {
			pl.zoneKey = binary.AppendUvarint(pl.zoneKey, uint64(zone))
		}
	} else if len(names) > 0 && need == pl.last.need && len(names) == pl.last.peers {
		return pl.lastRule, nil
	}
	at, known := pl.shapes[shape{need, len(names), string(pl.zoneKey)}]
	if !known {
		positions := make([]uint64, len(names))
		for i := range positions {
			positions[i] = uint64(i)
		}
		rule, err := pl.zones.rule(need, names, positions, pl.zoneOf)
		if err != nil {
			return 0, err
		}
		at = int32(len(pl.rules))
		pl.shapes[shape{need, len(names), string(pl.zoneKey)}] = at
		pl.rules = append(pl.rules, rule)
	}
	pl.last, pl.lastRule = shape{need: need, peers: len(names)}, at
	return at, nil
}

func (pl *placer[P]) finish() placement {
	pl.shares, pl.assigned = make([]share, len(pl.peers)), make([]int, len(pl.replicas))
	pl.nth = indexPool.Get(len(pl.replicas))
	pl.assign()
	return pl.placement
}
