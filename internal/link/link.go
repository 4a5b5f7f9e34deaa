// Package link is a list's record of each pipeline.Run: whether it has a connection, and how that is doing. The Run writes
// the record. Add reads it to reject requests under overload, and so do readiness checks, the debug page and the metrics.
package link

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/peermap"
)

// Table is the links of one list. The zero value has none. No other lock is taken under its own.
type Table struct {
	// Sets of peers, which are written under mu and read without it.
	behind atomic.Pointer[peermap.Down] // those with connections, all of which are behind
	away   atomic.Pointer[peermap.Down] // those with a Run, but no connection

	mu     sync.Mutex
	byPeer map[uint64][]*Link
}

// A Link is the record of one Run.
type Link struct {
	table *Table
	peer  uint64

	// Guarded by table.mu.
	status Status
	behind bool
}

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

// SetStatus replaces the status.
func (l *Link) SetStatus(s Status) { l.change(func() { l.status = s }) }

// SetBehind records whether the connection is behind, which counts only while it is open.
func (l *Link) SetBehind(behind bool) { l.change(func() { l.behind = behind }) }

// change calls edit under the lock, and then updates what Add reads.
func (l *Link) change(edit func()) {
	t := l.table
	t.mu.Lock()
	defer t.mu.Unlock()
	edit()
	open, keepsUp := false, false
	for _, each := range t.byPeer[l.peer] {
		open = open || each.status.Open
		keepsUp = keepsUp || each.status.Open && !each.behind
	}
	include(&t.away, l.peer, !open && len(t.byPeer[l.peer]) > 0)
	include(&t.behind, l.peer, open && !keepsUp)
}

// errMember stands for the reason in a [peermap.Down] that serves as an immutable set.
var errMember = errors.New("in the set")

// include puts a peer into a set, or takes it out.
func include(set *atomic.Pointer[peermap.Down], peer uint64, member bool) {
	var reason error
	if member {
		reason = errMember
	}
	if old := set.Load(); old.Reason(peer) != reason {
		set.Store(old.With(peer, reason))
	}
}

// Of returns the status of each link to peer.
func (t *Table) Of(peer uint64) []Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return statuses(t.byPeer[peer])
}

// All returns the result of [Table.Of] for each peer that has a link.
func (t *Table) All() map[uint64][]Status {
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
