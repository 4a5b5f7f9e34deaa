package fanout

import (
	"encoding/binary"
	"slices"

	"github.com/waitlist-go/waitlist/internal/threshold"
)

// placement says which items go to which peers, in both directions. Its flat slices make the number of allocations
// independent of the number of items.
type placement struct {
	items    []item
	rules    []*threshold.Rule // their members are positions among an item's replicas
	replicas []replica         // those of item 0, then of item 1, and so on
	shares   []share           // by peer
	assigned []int             // indexes into items: those of peer 0, then of peer 1, and so on
	votes    []uint64          // a set for each item
	words    int               // of each such set
}

type item struct {
	end      int32 // of its part of replicas
	rule     int32 // an index into rules
	counted  int32 // once decided: how many of the flight's responses had been counted
	decided  bool
	troubled bool // a replica has failed
}

// replica is one item at one peer.
type replica struct {
	peer int32
	nth  int32 // among the peer's items
}

// share is one peer's part of assigned.
type share struct{ start, size int32 }

// assign groups the undecided items by peer, with a counting sort.
func (pl *placement) assign() {
	clear(pl.shares)
	for _, r := range pl.replicas {
		pl.shares[r.peer].size++
	}
	var start int32
	for i, s := range pl.shares {
		pl.shares[i] = share{start: start}
		start += s.size
	}
	for i := range pl.items {
		if pl.items[i].decided {
			continue
		}
		replicas := pl.replicasOf(i)
		for k, r := range replicas {
			s := &pl.shares[r.peer]
			pl.assigned[s.start+s.size], replicas[k].nth = i, s.size
			s.size++
		}
	}
}

func (pl *placement) replicasOf(item int) []replica {
	var start int32
	if item > 0 {
		start = pl.items[item-1].end
	}
	return pl.replicas[start:pl.items[item].end]
}

func (pl *placement) itemsOf(peer int) []int {
	s := pl.shares[peer]
	return pl.assigned[s.start:][:s.size:s.size]
}

// memberOf returns the position of a peer among the replicas of an item.
func (pl *placement) memberOf(item, peer int) (member int32) {
	for replicas := pl.replicasOf(item); int(replicas[member].peer) != peer; {
		member++
	}
	return member
}

func (pl *placement) votesOf(item int) set {
	return pl.votes[item*pl.words:][:pl.rules[pl.items[item].rule].Words()]
}

// placer builds a placement, one item at a time.
type placer[P comparable] struct {
	placement
	zones zoning[P]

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
	const usualReplicas, usualPeers, mostUpFront = 3, 100, 1 << 20
	pl := &placer[P]{zones: zones, shapes: map[shape]int32{}}
	pl.items = make([]item, 0, min(n, mostUpFront))
	pl.replicas = make([]replica, 0, usualReplicas*cap(pl.items))
	pl.peers = make([]placedPeer[P], 0, min(cap(pl.replicas), usualPeers))
	pl.index = make(map[P]int32, cap(pl.peers))
	return pl
}

// add places the next item, unless it is invalid.
func (pl *placer[P]) add(names []P, need int) *Error {
	if len(pl.items) == 0 { // the others are likely to have as many replicas
		pl.replicas = slices.Grow(pl.replicas, min(len(names), 16)*cap(pl.items))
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
		replicas = append(replicas, replica{peer: at})
	}
	rule, err := pl.ruleFor(need, names, replicas[len(pl.replicas):])
	if err == nil {
		pl.replicas = replicas
		pl.items = append(pl.items, item{end: int32(len(replicas)), rule: rule})
	}
	return err
}

// addRejected adds an item that goes to no peer.
func (pl *placer[P]) addRejected() {
	pl.items = append(pl.items, item{end: int32(len(pl.replicas)), decided: true})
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
func (pl *placer[P]) ruleFor(need int, names []P, replicas []replica) (int32, *Error) {
	if pl.zones.zone != nil {
		pl.zoneOf = numberZones(pl.zoneOf[:0], replicas, func(r replica) string { return pl.peers[r.peer].zone })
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
		pl.rules, pl.words = append(pl.rules, rule), max(pl.words, rule.Words())
	}
	pl.last, pl.lastRule = shape{need: need, peers: len(names)}, at
	return at, nil
}

func (pl *placer[P]) finish() placement {
	pl.shares, pl.assigned = make([]share, len(pl.peers)), make([]int, len(pl.replicas))
	pl.votes = make([]uint64, len(pl.items)*pl.words)
	pl.assign()
	return pl.placement
}
