package health

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/window"
)

// replicatedLog is the part of a WatermarkList that lag is computed from.
type replicatedLog[K comparable] interface {
	Quorum() waitlist.Quorum
	Watermark() K
	Match(waitlist.PeerID) (K, bool)
}

// logReader reads the members of a log.
type logReader[K comparable] struct {
	log    replicatedLog[K]
	linked seam.Linked // nil behind a wrapper that does not embed its list

	// Behind such a wrapper, due is nil too. The reader then dates the head itself, and cannot know
	// the end of the log.
	due   func() seam.DueIndexes
	mu    sync.Mutex
	heads window.Heads
}

func (l *logReader[K]) read(r *Report, now time.Time) {
	l.readMembers(r, now)
	r.readLinks(l.linked)
	l.readLearners(r)
}

// readMembers fills in r.Peers. A member is lagging if it lacks one of the [seam.DueIndexes].
func (l *logReader[K]) readMembers(r *Report, now time.Time) {
	var due uint64
	var anyDue, anyMatch bool
	if l.due != nil { // read this first, so that the matches are no older than it
		index, ok := l.due().Head.(K)
		due, anyDue = position(index), ok
	}
	r.Log, r.quorum = true, l.log.Quorum()
	head := position(l.log.Watermark())
	members := r.quorum.Members()
	r.Peers = slices.Grow(r.Peers, len(members))
	for _, id := range members {
		p := Peer{PeerStatus: waitlist.PeerStatus{Peer: id}}
		if index, known := l.log.Match(id); known {
			p.MatchKnown, p.match = true, position(index)
			head, anyMatch = max(head, p.match), true
		}
		r.Peers = append(r.Peers, p)
	}
	r.head = head
	var uncommitted K
	var stalled bool
	if l.due != nil { // read this last, so that matches that a new term has reset are not judged
		latest := l.due()
		uncommitted, stalled = latest.Uncommitted.(K)
		r.UncommittedAge = latest.BacklogAge
	} else {
		l.mu.Lock()
		l.heads.Reach(now, head)
		if !anyMatch { // a term has begun
			l.heads.Clear()
		}
		due, anyDue = l.heads.Due(now)
		l.mu.Unlock()
	}
	for i := range r.Peers {
		p := &r.Peers[i]
		if p.MatchKnown {
			p.Behind = head - p.match
		}
		lacks := func(index uint64) bool { return !p.MatchKnown || p.match < index }
		trailsOthers := anyDue && anyMatch && lacks(min(due, head))
		holdsUpCommits := stalled && lacks(position(uncommitted))
		if trailsOthers || holdsUpCommits {
			p.State = Lagging
		}
		p.BehindLeader = stalled && head < position(uncommitted)
	}
}

// readLearners sets the lag of the peers that are sent a log without being in its quorum.
func (l *logReader[K]) readLearners(r *Report) {
	for i := range r.Peers {
		p := &r.Peers[i]
		if !p.Outsider {
			continue
		}
		if index, known := l.log.Match(p.Peer); known {
			p.MatchKnown, p.Behind = true, r.head-min(position(index), r.head)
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
