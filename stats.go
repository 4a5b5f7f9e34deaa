package waitlist

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// Stats is a snapshot of a list's counters. Added always equals Parked plus the counters from Reached to Closed.
type Stats struct {
	Parked   int // requests parked now
	Running  int // callbacks that have not returned, including those that an Executor still holds
	Settling int // entries that have ended and still count responses: see OnSettled
	Retained int // entries whose requests have all left, and outcomes that are kept after settling: see Retain

	Added  uint64 // Adds, Waits and Joins that were not rejected
	Joined uint64 // those of them that joined an entry or got a retained outcome

	// One counter for each End.
	Reached      uint64
	Completed    uint64
	TimedOut     uint64
	Unreachable  uint64
	Failed       uint64
	Truncated    uint64
	SessionEnded uint64
	Canceled     uint64
	SendFailed   uint64
	Closed       uint64

	Refused uint64 // Adds, Waits and Joins that were rejected with ErrNotParked

	// Responses that were ignored, by AckResult.
	AcksDuplicate uint64 // from peers that had responded
	AcksNotMember uint64 // from peers outside the quorum
	AcksUnknown   uint64 // for unknown keys. Without OnSettled, the third ack of a majority of three is one
	AcksBeyond    uint64 // beyond the end of the log

	Reminded       uint64 // calls of Remind callbacks
	CallbackPanics uint64 // panics in callbacks, Executor and OnEnd, whether recovered or not

	// Deprecated: Use AcksDuplicate, which has the same value.
	DuplicateAcks uint64 `json:"-"`
	// Deprecated: Use AcksNotMember, which has the same value.
	ForeignAcks uint64 `json:"-"`
	// Deprecated: Use AcksUnknown, which has the same value.
	LateAcks uint64 `json:"-"`
}

// Ends yields each End with the number of requests that have ended that way.
func (st Stats) Ends() iter.Seq2[End, uint64] {
	return func(yield func(End, uint64) bool) {
		for i, n := range st.ends() {
			if !yield(End(i+1), *n) {
				return
			}
		}
	}
}

// ends returns the counters in order of End.
func (st *Stats) ends() [numEnds - 1]*uint64 {
	return [...]*uint64{
		&st.Reached, &st.Completed, &st.TimedOut, &st.Unreachable, &st.Failed,
		&st.Truncated, &st.SessionEnded, &st.Canceled, &st.SendFailed, &st.Closed,
	}
}

// counters are a shard's part of Stats.
type counters struct {
	parked  int
	calls   uint64 // claimed so far; see shard.returned
	unknown uint64
	ended   [numEnds - 1]uint64 // by End, minus 1

	settling, retained                               int32
	joined, reminded, duplicates, notMembers, beyond uint64
}

func (c *counters) countState(of state, delta int32) {
	switch of {
	case settling:
		c.settling += delta
	case abandoned, retained:
		c.retained += delta
	}
}

func (l *engine[K]) stats() Stats {
	st := Stats{Refused: l.rejected.Load(), CallbackPanics: l.panics.Load()}
	ends := st.ends()
	l.eachShard(func(s *shard[K]) {
		st.Parked += s.parked
		st.Running += int(s.calls - s.returned.Load())
		st.Settling += int(s.settling)
		st.Retained += int(s.retained)
		for i, n := range s.ended {
			*ends[i] += n
			st.Added += n
		}
		st.Joined += s.joined
		st.Reminded += s.reminded
		st.AcksUnknown += s.unknown
		st.AcksDuplicate += s.duplicates
		st.AcksNotMember += s.notMembers
		st.AcksBeyond += s.beyond
	})
	st.Added += uint64(st.Parked)
	st.DuplicateAcks, st.ForeignAcks, st.LateAcks = st.AcksDuplicate, st.AcksNotMember, st.AcksUnknown
	return st
}

func (l *engine[K]) len() (n int) {
	l.eachShard(func(s *shard[K]) { n += s.parked })
	return n
}

// Parked is a snapshot of one parked entry.
type Parked[K comparable] struct {
	Key      K
	Since    time.Time // when it was added
	Deadline time.Time // when it expires; centuries away without a timeout, and for a Wait that its ctx bounds
	Note     any       // the value of the Note option
	Tally    Tally     // the responses so far
}

func (s *shard[K]) snapshotLocked(ref store.Ref) Parked[K] {
	key, e := s.entries.At(ref)
	p := Parked[K]{Key: key, Since: s.engine.timer.Time(e.since)}
	if deadline := s.deadlineLocked(ref, e); deadline == timer.Never {
		p.Deadline = p.Since.Add(Forever)
	} else {
		p.Deadline = s.engine.timer.Time(deadline)
	}
	if e.extra != nil {
		p.Note = e.extra.note
	}
	s.tallyLocked(&p.Tally, ref, e, s.verdictLocked(0))
	return p
}

// all yields a snapshot of each parked entry, copying one shard at a time.
func (l *engine[K]) all(yield func(Parked[K]) bool) {
	var snapshots []Parked[K]
	for _, s := range l.shards {
		s.mu.Lock()
		n := s.entries.Len()
		s.mu.Unlock()
		if snapshots = snapshots[:0]; cap(snapshots) < n {
			snapshots = make([]Parked[K], 0, n+n/16) // not under the lock: it may be large
		}
		s.mu.Lock()
		for ref, e := range s.entries.All() {
			if e.parked() {
				snapshots = append(snapshots, s.snapshotLocked(ref))
			}
		}
		s.mu.Unlock()
		for _, p := range snapshots {
			if !yield(p) {
				return
			}
		}
	}
}

// oldest collects candidates, and drops the younger half whenever it has twice as many as needed.
func (l *engine[K]) oldest(n int) []Parked[K] {
	if n <= 0 {
		return nil
	}
	var found []Parked[K]
	limit := int64(timer.Never) // entries parked from then on are not among the oldest
	trim := func() {
		slices.SortStableFunc(found, func(a, b Parked[K]) int { return a.Since.Compare(b.Since) })
		if len(found) >= n {
			found, limit = slices.Delete(found, n, len(found)), l.timer.Offset(found[n-1].Since)
		}
	}
	for _, s := range l.shards {
		if found = s.appendOldest(found, n, limit); len(found)/2 >= n {
			trim()
		}
	}
	trim()
	return found
}

// appendOldest appends the n oldest entries of those parked before limit, and takes snapshots of no others.
func (s *shard[K]) appendOldest(found []Parked[K], n int, limit int64) []Parked[K] {
	s.mu.Lock()
	defer s.mu.Unlock()
	var refs []store.Ref
	since := func(ref store.Ref) int64 { return s.entries.Value(ref).since }
	trim := func() {
		if len(refs) > n {
			slices.SortFunc(refs, func(a, b store.Ref) int { return cmp.Or(cmp.Compare(since(a), since(b)), cmp.Compare(a, b)) })
			refs, limit = refs[:n], since(refs[n-1])
		}
	}
	for ref, e := range s.entries.All() {
		if e.since < limit && e.parked() {
			if refs = append(refs, ref); len(refs)/2 >= n {
				trim()
			}
		}
	}
	trim()
	found = slices.Grow(found, len(refs))
	for _, ref := range refs {
		found = append(found, s.snapshotLocked(ref))
	}
	return found
}
