package waitlist

import (
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Callback is called exactly once with the outcome of its request. By then the entry has been removed and no lock is
// held, so it may call any method. It may Add the same key, unless joined requests, [OnSettled] or [Retain] still hold
// that.
type Callback[K comparable] func(Outcome[K])

// Outcome is how a request ended. It is a plain value and may be kept.
type Outcome[K comparable] struct {
	Key   K
	End   End       // 0 if the request was never parked
	Err   error     // nil if and only if End is EndReached or EndCompleted
	Value any       // the value given to Complete
	Since time.Time // when the request was added, on the list's clock
	Tally Tally     // the peers' responses
}

// Reason returns the error to act on: nil after a success, a peer's own error after [EndUnreachable], and otherwise
// Err. Log Err, which names all the peers that failed.
//
// The peer's error is of the [Class] that alone defeats the quorum. If none does, it is the latest in the
// lowest-numbered class, which may be [Inconclusive]. So two conflicts and an outage give a conflict, and an ack, a
// conflict and an outage give the outage, in any order.
//
// A peer's error may be a context error although your client is still waiting, so take a status code from End, as
// waitlistgrpc.StatusOf does.
func (o Outcome[K]) Reason() error {
	if d := o.Tally.details; o.End == EndUnreachable && d != nil && d.failure != nil {
		return d.failure.reason
	}
	return o.Err
}

// End says how a request ended. [Stats] has a counter for each.
type End uint8

// The ways in which a request ends. Zero is none of them.
const (
	EndReached     End = 1 + iota // the quorum, or the watermark, was reached
	EndCompleted                  // Complete
	EndTimedOut                   // the deadline came first
	EndUnreachable                // the quorum can no longer be reached
	EndFailed                     // Fail, FailFunc, FailAll, or a Fatal nack
	EndTruncated                  // Truncate
	EndSession                    // its session ended
	EndCanceled                   // its Wait's context ended
	EndSendFailed                 // its Wait's send failed, panicked or exited
	EndClosed                     // aborted by Shutdown or Close
	numEnds
)

func (e End) failed() bool { return e > EndCompleted }

// Tally is an immutable snapshot of the responses to an entry. It may be kept, and used by any number of goroutines.
type Tally struct {
	rule      *threshold.Rule
	acked     uint64   // a set of up to 64 members; larger ones are in details
	details   *details // may be nil
	down      *peermap.Down
	names     *peerNames
	decidedAt int64  // Unix nanoseconds, or 0: see engine.stamp
	logged    uint32 // how much of details.log is part of this snapshot
	decider   decider
	end       End
	lagging   bool // on a WatermarkList: some missing member has acked a lower index
}

// decider is the index, plus 1, of the member whose response ended an entry. 0 is nobody.
type decider uint32

// Acked yields the members that have acknowledged, in ascending order. On a [WatermarkList] they are the members known
// to hold everything up to the key.
func (t Tally) Acked() iter.Seq[PeerID] {
	return func(yield func(PeerID) bool) {
		for i, peer := range t.members() {
			if t.hasAcked(i) && !yield(PeerID(peer)) {
				return
			}
		}
	}
}

// Missing yields the members that have not responded and are not down, in ascending order. After a success they may
// only be slower than the quorum. On a [WatermarkList] they are the members not known to hold the key.
func (t Tally) Missing() iter.Seq[PeerID] {
	return func(yield func(PeerID) bool) {
		var space [1]uint64
		accounted := t.accounted(space[:])
		for i, peer := range t.members() {
			if !threshold.Has(accounted, i) && t.down.Reason(peer) == nil && !yield(PeerID(peer)) {
				return
			}
		}
	}
}

// Refused yields the members that have nacked and not acked since, in order of arrival, and then those that are down.
func (t Tally) Refused() iter.Seq2[PeerID, error] {
	return func(yield func(PeerID, error) bool) {
		var space [8]threshold.Failure
		for _, f := range t.appendFailures(space[:0]) {
			if !yield(PeerID(t.rule.Members[f.Member]), f.Reason) {
				return
			}
		}
	}
}

// Responses yields the payloads given to [WaitingList.AckWith], in order of arrival.
func (t Tally) Responses() iter.Seq2[PeerID, any] {
	return func(yield func(PeerID, any) bool) {
		for _, r := range t.log() {
			if !r.nack && !yield(PeerID(t.rule.Members[r.member]), r.value) {
				return
			}
		}
	}
}

// Decider returns the peer whose response, or going down, ended the entry.
func (t Tally) Decider() (PeerID, bool) {
	if t.decider == 0 {
		return 0, false
	}
	return PeerID(t.rule.Members[t.decider-1]), true
}

// Cause returns the peer's error behind [EndUnreachable] or a [Fatal] nack, or nil. Late responses do not change it.
//
// Most callers want [Outcome.Reason], which differs when no [Class] alone defeats the quorum. Cause is then the error
// of the [Tally.Decider] or, after an ack or [WaitingList.SetQuorum], the last in [Tally.Refused] that has a vote.
func (t Tally) Cause() error {
	if t.details == nil || t.details.failure == nil {
		return nil
	}
	return t.details.failure.cause
}

// End returns how the entry ended. It is 0 while the entry is parked, even for a request that has left it early, and in
// a tally without a quorum.
func (t Tally) End() End { return t.end }

// Quorum returns the quorum under which the responses were counted, or the zero Quorum.
func (t Tally) Quorum() Quorum { return Quorum{rule: t.rule} }

// String returns the quorum, the acks and the nacks on one line, for logs.
func (t Tally) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s: acked %s", t.Quorum().tree().Draw(t.names.of), t.names.all(t.Acked()))
	for peer, reason := range t.Refused() {
		fmt.Fprintf(&text, ", %s refused (%s)", t.names.of(uint64(peer)), strings.ReplaceAll(safetext.Sprint(reason), "\n", "; "))
	}
	return text.String()
}

func (t Tally) members() []uint64 {
	if t.rule == nil {
		return nil
	}
	return t.rule.Members
}

func (t Tally) log() []response {
	if t.details == nil {
		return nil
	}
	return t.details.log()[:t.logged]
}

func (t Tally) hasAcked(member int) bool {
	if t.details != nil && t.details.acked != nil {
		return threshold.Has(t.details.acked, member)
	}
	return t.acked>>member&1 != 0
}

// accounted returns the members that have responded or were never called. It uses set, of one word, if they fit.
func (t Tally) accounted(set []uint64) []uint64 {
	if set[0] = t.acked; len(t.members()) > 64 {
		set = make([]uint64, t.rule.Words())
	}
	if t.details == nil {
		return set
	}
	copy(set, t.details.acked)
	for i, word := range t.details.uncalled {
		set[i] |= word
	}
	for _, r := range t.log() {
		threshold.Put(set, int(r.member))
	}
	return set
}

// appendFailures appends what Refused yields.
func (t Tally) appendFailures(failures []threshold.Failure) []threshold.Failure {
	for _, r := range t.log() {
		if !t.hasAcked(int(r.member)) {
			failures = append(failures, threshold.Failure{Member: int(r.member), Class: int8(r.class), Reason: r.value.(error)})
		}
	}
	if t.down != nil {
		var space [1]uint64
		accounted := t.accounted(space[:])
		t.down.Among(t.members(), func(member int, reason error) {
			if !threshold.Has(accounted, member) {
				failures = append(failures, threshold.Failure{Member: member, Reason: reason})
			}
		})
	}
	return failures
}

// errOr returns Outcome.Err for a request with this tally, given the error of the operation that ended it.
func (t *Tally) errOr(end End, err error) error {
	if !end.failed() {
		return nil
	}
	return t.explain(end, err)
}
