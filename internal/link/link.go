// Package link is a list's record of each pipeline.Run or RunLog: whether it has a connection, and
// how that is doing. The Run reports each event to a [Health], and writes the resulting [Status]
// to the record. Add reads the record to reject requests under overload, and so do readiness
// checks, the debug page and the metrics.
package link

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Table is the links of one list. The zero value has none. No other lock is taken under its own.
type Table struct {
	// Written under mu and read without it.
	linked     atomic.Bool // byPeer is not empty
	overloaded atomic.Bool // behind is not 0

	mu     sync.Mutex
	byPeer map[uint64][]*Link
	behind int // how many peers are behind; see isBehind
}

// A Link is the record of one Run.
type Link struct {
	table *Table
	peer  uint64
	nacks atomic.Uint64

	// Guarded by table.mu.
	status    Status
	behind    bool
	swamping  Swamping
	nackShare float64
}

// Swamping describes a swamped connection. The zero value means that the connection is not swamped.
//
// A connection that is behind normally catches up at once, by dropping the messages of requests
// that have succeeded without its peer. A swamped connection cannot: its peer responds, but the
// queued requests are still parked, because they need that peer's ack.
//
// For example, in a majority of a, b and c, the disk of b is full. Since b nacks promptly, it looks
// available, but every request now needs c. If c is too slow for that load, b's nacks swamp c.
// [Table.Bottleneck] then stops counting on b, so that Add rejects what c cannot serve.
type Swamping struct {
	Served    float64 // the share of the load that the peer serves
	Conflicts float64 // the share of the load that would fail even if the peer kept up
}

// isSwamped is false for a peer that serves nothing. That peer may be frozen, in which case
// rejecting a share of the requests would not help.
func (s Swamping) isSwamped() bool { return s.Served != 0 }

// Add returns a new link to peer.
func (t *Table) Add(peer uint64, status Status) *Link {
	l := &Link{table: t, peer: peer, status: status}
	l.change(func() {
		if t.byPeer == nil {
			t.byPeer = map[uint64][]*Link{}
		}
		t.byPeer[peer] = append(t.byPeer[peer], l)
	})
	return l
}

// Remove makes the table forget l.
func (l *Link) Remove() {
	l.change(func() {
		t := l.table
		t.byPeer[l.peer] = slices.DeleteFunc(t.byPeer[l.peer], func(other *Link) bool { return other == l })
		if len(t.byPeer[l.peer]) == 0 {
			delete(t.byPeer, l.peer)
		}
	})
}

// Status returns the latest status, even after Remove.
func (l *Link) Status() Status {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	return l.status
}

// SetStatus replaces the status.
func (l *Link) SetStatus(s Status) { l.change(func() { l.status = s }) }

// SetBehind records whether the connection is behind, which counts only while it is open.
func (l *Link) SetBehind(behind bool) { l.change(func() { l.behind = behind }) }

// SetSwamping records whether the connection is swamped, and how.
func (l *Link) SetSwamping(s Swamping) { l.change(func() { l.swamping = s }) }

// SetNackShare records the share of nacks among the peer's latest responses.
func (l *Link) SetNackShare(share float64) { l.change(func() { l.nackShare = share }) }

// change calls edit under the lock, and then updates what is derived from the links.
func (l *Link) change(edit func()) {
	t := l.table
	t.mu.Lock()
	defer t.mu.Unlock()
	// Take the peer out of the count and put it back, since any edit can change whether it is behind.
	if isBehind(t.byPeer[l.peer]) {
		t.behind--
	}
	edit()
	if isBehind(t.byPeer[l.peer]) {
		t.behind++
	}
	t.linked.Store(len(t.byPeer) > 0)
	t.overloaded.Store(t.behind > 0)
}

// isBehind reports whether the peer with these links has connections, all of which are behind.
func isBehind(links []*Link) bool {
	open, keepsUp := false, false
	for _, l := range links {
		open = open || l.status.Open
		keepsUp = keepsUp || l.status.Open && !l.behind
	}
	return open && !keepsUp
}

// CountNack counts a nack on each link to peer. Acks are not counted, so that they cost nothing.
func (t *Table) CountNack(peer uint64) {
	if !t.linked.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.byPeer[peer] {
		l.nacks.Add(1)
	}
}

// Nacks returns how many nacks have been counted on l.
func (l *Link) Nacks() uint64 { return l.nacks.Load() }

// Of returns the status of each link to peer.
func (t *Table) Of(peer uint64) []Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return statuses(t.byPeer[peer])
}

// All returns the result of [Table.Of] for each peer that has a link.
func (t *Table) All() map[uint64][]Status {
	if !t.linked.Load() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[uint64][]Status, len(t.byPeer))
	for peer, links := range t.byPeer {
		all[peer] = statuses(links)
	}
	return all
}

func statuses(links []*Link) (all []Status) {
	for _, l := range links {
		all = append(all, l.status)
	}
	return all
}
