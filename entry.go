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
//	parkLocked ─▶ attended ◀─▶ abandoned
//	                 │ endLocked   │
//	                 ▼             ▼
//	                 settling (with OnSettled)
//	                 │ settleLocked
//	                 ▼
//	                 retained (with Retain, after a success) ─▶ removeLocked
//
// Most entries have neither OnSettled nor Retain, and endLocked removes those at once.
//
// An entry uses one unit of capacity, and one more for each request beyond the first.
type entry[K comparable] struct {
	rule    *threshold.Rule // nil on a WatermarkList
	acked   [1]uint64       // one bit for each member, if there are at most 64; see sets
	since   int64           // when it was parked
	done    Callback[K]     // the first request, unless that needs a waiter
	waiters *waiter[K]      // a ring of the other requests, in order of arrival
	extra   *extra[K]       // nil until needed
}

// The methods below identify a peer by its index in rule.Members, which they call member.

// hasAcked reports whether a member has acked.
func (e *entry[K]) hasAcked(member int) bool { return *e.ackWord(member)&bitOf(member) != 0 }

// markAcked records the ack of a member.
func (e *entry[K]) markAcked(member int) { *e.ackWord(member) |= bitOf(member) }

// ackCount returns how many members have acked. The quorum must have at most 64 members.
func (e *entry[K]) ackCount() int { return bits.OnesCount64(e.acked[0]) }

// ackWord returns the word of the set of acks that holds the bit of a member.
func (e *entry[K]) ackWord(member int) *uint64 {
	if len(e.rule.Members) > 64 {
		return &e.extra.wide[member/64]
	}
	return &e.acked[0]
}

func bitOf(member int) uint64 { return 1 << (uint(member) % 64) }

// sets returns the members that have acked, and those that have nacked. For a member in both, the
// ack counts. nacked is nil if the entry has no extra.
func (e *entry[K]) sets() (acked, nacked []uint64) {
	switch x := e.extra; {
	case x == nil:
		return e.acked[:], nil
	case x.wide == nil:
		return e.acked[:], x.nacked[:]
	default: // over 64 members: wide holds both sets, one after the other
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
			if !e.responded(member) { // or it has been counted above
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
	isCount := e.rule.Need != 0
	return isCount && !special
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

// hasOwner reports whether package fanout judges the entry's responses, in place of the list.
func (e *entry[K]) hasOwner() bool { return e.extra != nil && e.extra.owner != nil }

// hasOutcome reports whether there is an entry that has ended, and whose outcome is retained for
// retries.
func (e *entry[K]) hasOutcome() bool { return e != nil && e.extra != nil && e.extra.retention != nil }

// setStateLocked changes the state of an entry and keeps the gauges in step.
func (s *shard[K]) setStateLocked(x *extra[K], to state) {
	s.countState(x.state, -1)
	s.countState(to, +1)
	x.state = to
}

// extra is the part of an entry that a plain request does not need. It holds options, nacks,
// payloads, the acks of over 64 members, and a deadline that must be kept apart from the backstops
// of Waits. Extras are recycled.
type extra[K comparable] struct {
	ref      store.Ref // of the entry
	state    state
	end      End // undecided while the entry is parked
	decider  decider
	deadline int64 // when the current state ends
	backstop int64 // no waiter's backstop is earlier; see engine.backstop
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
	if x.remind != nil && !x.reminding { // a reminder that is running has no next time yet
		return min(x.deadline, x.backstop, x.remindAt)
	}
	return min(x.deadline, x.backstop)
}

// extraLocked returns the extra of an entry, adding one if necessary.
func (s *shard[K]) extraLocked(ref store.Ref, e *entry[K]) *extra[K] {
	if e.extra == nil {
		x := s.engine.pools.extras.get()
		x.ref = ref
		// Without an extra, the store's due time is the deadline, or the earliest backstop if a ctx
		// serves as the deadline. The extra keeps the two apart.
		x.deadline = s.deadlineLocked(ref, e)
		x.backstop = timer.Never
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

// moved updates the references to an entry that compaction has moved.
func (e *entry[K]) moved(ref store.Ref) {
	if e.extra != nil {
		e.extra.ref = ref
	}
	for w := range e.eachWaiter {
		w.ref = ref
	}
}
