package waitlist

import (
	"math/bits"
	"time"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/seam"
	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/threshold"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// entry is what a shard stores under a key. Any number of requests (Adds, Waits and Joins) wait for
// it. The entry and all that it points to are guarded by the shard's lock. test/spec/claim.pml
// models its life:
//
//	parkLocked ─▶ attended ◀▶ abandoned
//	                 │ endLocked  │
//	                 ▼            ▼
//	                 settling (with OnSettled)
//	                 │ settleLocked
//	                 ▼
//	                 retained (with Retain, after a success) ─▶ removeLocked
//
// An entry uses one unit of capacity, and one more for each request beyond the first.
type entry[K comparable] struct {
	rule    *threshold.Rule // nil on a WatermarkList
	acked   [1]uint64       // see sets
	since   int64           // when it was parked
	done    Callback[K]     // the first request, unless that needs a waiter
	waiters *waiter[K]      // a ring of the other requests, in order of arrival
	extra   *extra[K]       // nil until needed
}

// sets returns the members that have acked, and those that have nacked. For a member in both, the
// ack counts. nacked is nil if the entry has no extra.
func (e *entry[K]) sets() (acked, nacked []uint64) {
	switch x := e.extra; {
	case x == nil:
		return e.acked[:], nil
	case x.wide == nil:
		return e.acked[:], x.nacked[:]
	default:
		return x.wide[:len(x.wide)/2], x.wide[len(x.wide)/2:]
	}
}

func (e *entry[K]) responded(member int) bool {
	acked, nacked := e.sets()
	return threshold.Has(acked, member) || threshold.Has(nacked, member)
}

// allResponded reports whether every member has responded or is down.
func (e *entry[K]) allResponded(down *peermap.Down) bool {
	acked, nacked := e.sets()
	n := 0
	for i, word := range acked {
		if nacked != nil {
			word |= nacked[i]
		}
		n += bits.OnesCount64(word)
	}
	if down != nil {
		down.Among(e.rule.Members, func(member int, _ error) {
			if !e.responded(member) {
				n++
			}
		})
	}
	return n == len(e.rule.Members)
}

// decidedByAckCount reports whether, after an ack, the number of acks is all that judgeLocked would
// check. That holds if the quorum is a plain count, and the entry is parked, has no nack with a
// class, and has no owner that judges it.
func (e *entry[K]) decidedByAckCount() bool {
	x := e.extra
	special := x != nil && (x.state == settling || x.classified || x.owner != nil)
	return e.rule.Need != 0 && !special
}

type state uint8

const (
	attended  state = iota // parked, with at least one request
	abandoned              // parked with Retain; every request has left
	settling               // ended, and still counting responses
	retained               // ended and settled; the outcome is kept for retries
)

func (e *entry[K]) state() state {
	if e.extra == nil {
		return attended
	}
	return e.extra.state
}

// parked reports whether there is an entry that has not ended.
func (e *entry[K]) parked() bool { return e != nil && e.state() < settling }

// hasOutcome reports whether there is an entry that has ended, and whose outcome is retained for
// retries.
func (e *entry[K]) hasOutcome() bool { return e != nil && e.extra != nil && e.extra.retention != nil }

// setStateLocked changes the state of an entry and keeps the gauges in step.
func (s *shard[K]) setStateLocked(x *extra[K], to state) {
	s.countState(x.state, -1)
	s.countState(to, +1)
	x.state = to
}

// extra is the part of an entry that is needed only for options, nacks and payloads. Extras are
// recycled.
type extra[K comparable] struct {
	ref      store.Ref // of the entry
	state    state
	end      End // 0 while the entry is parked
	decider  decider
	deadline int64 // when the current state ends
	backstop int64 // no waiter's backstop is earlier
	tallyBuilder
	note    any
	message message[K]
	owner   seam.Owner // judges the responses in place of the list

	remind    func(Tally) time.Duration // nil once the entry has ended
	remindAt  int64
	reminding bool // a call of remind points here, so this extra must not be recycled

	settled    func(Tally) // nil once the entry has settled
	settleBy   int64
	settlement *settlement // see settlementLocked

	retain    time.Duration // the option
	retention *retention[K] // set when an entry with Retain succeeds
}

// due returns when a sweep has to look at the entry.
func (x *extra[K]) due() int64 {
	if x.remind != nil && !x.reminding {
		return min(x.deadline, x.backstop, x.remindAt)
	}
	return min(x.deadline, x.backstop)
}

// extraLocked returns the extra of an entry, adding one if necessary.
func (s *shard[K]) extraLocked(ref store.Ref, e *entry[K]) *extra[K] {
	if e.extra == nil {
		x := s.engine.pools.extras.get()
		x.ref, x.deadline, x.backstop = ref, s.deadlineLocked(ref, e), timer.Never
		if e.waiters.boundsEntry() {
			x.backstop = s.entries.Due(ref)
		}
		for w := range e.eachWaiter {
			x.backstop = min(x.backstop, w.backstop)
		}
		e.extra = x
	}
	return e.extra
}

// moved updates the references to an entry.
func (e *entry[K]) moved(ref store.Ref) {
	if e.extra != nil {
		e.extra.ref = ref
	}
	for w := range e.eachWaiter {
		w.ref = ref
	}
}
