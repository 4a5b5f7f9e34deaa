package health

import (
	"reflect"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// replicatedLog is the part of a WatermarkList that lag is computed from.
type replicatedLog[K comparable] interface {
	Quorum() waitlist.Quorum
	Watermark() K
	Match(waitlist.PeerID) (K, bool)
}

// NewMonitor returns a monitor for a list with keys of type K. It reports no peers unless
// the list has the PeerHealth or Peers method of a WaitingList, or the Quorum, Watermark and Match
// methods of a WatermarkList.
func NewMonitor[K comparable](list any) *Monitor {
	m := &Monitor{read: func(*Report) {}, baseline: &Report{}}
	m.last.Store(m.baseline)
	switch list := list.(type) {
	case interface{ PeerHealth() []waitlist.PeerHealth }:
		group := seam.GroupOf(list)
		m.read = func(r *Report) {
			if r.readHealth(list.PeerHealth()); group != nil {
				r.readGroup(group)
			}
		}
	case interface{ Peers() []waitlist.PeerStatus }:
		m.read = func(r *Report) { r.readPeers(list.Peers()) }
	case replicatedLog[K]:
		var zero K
		m.baseline.head = position(zero)
		m.read = func(r *Report) { readLog(r, list) }
	}
	return m
}

func (r *Report) readPeers(peers []waitlist.PeerStatus) {
	r.Peers = make([]Peer, len(peers))
	for i, p := range peers {
		r.Peers[i].PeerStatus = p
	}
}

func (r *Report) readHealth(peers []waitlist.PeerHealth) {
	r.Peers = make([]Peer, len(peers))
	for i, p := range peers {
		if r.Peers[i].PeerStatus = p.PeerStatus; p.Requests > 0 {
			r.Peers[i].Traffic = &Traffic{Record: seam.Peer{Totals: seam.Totals{
				Requests: p.Requests, Successes: excess(p.Answers, p.Failures), Failures: p.Failures, LastError: p.LastError,
			}}}
		}
	}
}

// readGroup takes the peers' records from the group, since its list counts canceled RPCs as responses.
func (r *Report) readGroup(group seam.Group) {
	records := map[waitlist.PeerID]seam.Peer{}
	for _, record := range group.Peers() {
		records[waitlist.PeerID(record.ID)] = record
	}
	for _, p := range r.Peers {
		if p.Traffic != nil {
			p.Traffic.Record = records[p.Peer]
		}
	}
	r.Group, r.Hedges = true, group.Hedges()
}

func readLog[K comparable](r *Report, log replicatedLog[K]) {
	r.Log, r.quorum, r.head = true, log.Quorum(), position(log.Watermark())
	members := r.quorum.Members()
	r.Peers = make([]Peer, len(members))
	for i, id := range members {
		p := &r.Peers[i]
		p.Peer = id
		if index, known := log.Match(id); known {
			p.MatchKnown, p.match = true, position(index)
			r.anyMatch, r.head = true, max(r.head, p.match)
		}
	}
	for i := range r.Peers {
		if p := &r.Peers[i]; p.MatchKnown {
			p.Behind = r.head - p.match
		}
	}
}

// position maps an index of any integer type to a uint64, preserving order and distance.
// It needs reflection because the exported interfaces only promise a comparable key.
func position[K comparable](index K) uint64 {
	switch v := reflect.ValueOf(index); {
	case v.CanInt():
		return uint64(v.Int()) ^ 1<<63
	case v.CanUint():
		return v.Uint()
	}
	return 0
}

// GroupNames returns the peer names of the fanout group that owns list, or nil if none does.
func GroupNames(list any) func(waitlist.PeerID) (string, bool) {
	lookup := seam.PeerNames(list)
	if lookup == nil {
		return nil
	}
	return func(id waitlist.PeerID) (string, bool) {
		if name, ok := lookup(uint64(id)); ok {
			return safetext.Name(name), true
		}
		return "", false
	}
}

// MayHaveEntries reports whether Oldest is worth calling. An entry without a waiter counts
// as retained, not as parked.
func MayHaveEntries(stats waitlist.Stats) bool { return stats.Parked > 0 || stats.Retained > 0 }
