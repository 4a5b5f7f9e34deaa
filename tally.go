package waitlist

import (
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist/internal/safetext"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Tally tells who has answered an entry, and what. It is an immutable snapshot and may be kept
// for ever, by any number of goroutines.
type Tally struct {
	rule    *threshold.Rule
	acked   uint64    // members that acked, by bit; unused for rules of more than 64
	answers *answers  // nil if no answer carried anything
	down    *downList // peers that were down; nil if none
	decider decider
}

// decider is the member whose answer ended an entry: its place among the members of the rule, plus 1; 0 is nobody.
// A PeerID and a flag would take 16 bytes. Then the outcome for a key of eight bytes would not be a multiple of 16
// bytes, and its second copy would stall on store forwarding.
type decider uint32

// deciderOf returns the member with a bit in the only word of a set.
func deciderOf(bit uint64) decider { return decider(bits.TrailingZeros64(bit) + 1) }

// answers holds what does not fit into an entry's one word of acks: refusals, payloads, and the answers of
// more than 64 members.
type answers struct {
	refused [1]uint64 // members that refused and have not acked since, by bit; unused if wide is set
	wide    []uint64  // rules of more than 64 members: the words of acked, then those of refused
	log     []answer  // what answers carried, in order of arrival
}

// answer is what one answer carried: a reason if the peer refused, else a payload.
type answer struct {
	peer    PeerID
	payload any
	reason  error
}

// Acked yields the members that have acknowledged, in ascending order. On a [WatermarkList] they
// are the members known to hold everything up to the key.
func (t Tally) Acked() iter.Seq[PeerID] {
	return t.members(func(i int) bool { return t.hasAcked(i) })
}

// Missing yields the members that have not answered, in ascending order. In a successful outcome
// they have not answered yet; in the tally that [OnSettled] gives, they were silent to the end.
func (t Tally) Missing() iter.Seq[PeerID] {
	return t.members(func(i int) bool { return !t.hasAcked(i) && !t.hasRefused(i) && !t.isDown(i) })
}

// Refused yields the members whose answer is a refusal, with their reasons, in order of arrival.
// A peer that acked after refusing is not among them. Members that were down and had not
// answered come last, in ascending order (see [WaitingList.PeerDown]).
func (t Tally) Refused() iter.Seq2[PeerID, error] {
	return func(yield func(PeerID, error) bool) {
		if t.answers != nil {
			for _, a := range t.answers.log {
				if t.hasRefused(t.rule.Index(uint64(a.peer))) && !yield(a.peer, a.reason) {
					return
				}
			}
		}
		if t.down == nil {
			return
		}
		for i, d := range t.down.members(t.rule) {
			if !t.hasAcked(i) && !t.hasRefused(i) && !yield(d.peer, d.reason) {
				return
			}
		}
	}
}

// Responses yields the payloads given with [WaitingList.AckWith], in order of arrival.
func (t Tally) Responses() iter.Seq2[PeerID, any] {
	return func(yield func(PeerID, any) bool) {
		if t.answers == nil {
			return
		}
		for _, a := range t.answers.log {
			if a.payload != nil && !yield(a.peer, a.payload) {
				return
			}
		}
	}
}

// Decider returns the peer whose answer ended the entry, if an answer did. An entry that
// [WaitingList.PeerDown] ended was decided by the peer that went down.
func (t Tally) Decider() (PeerID, bool) {
	if t.decider == 0 {
		return 0, false
	}
	return PeerID(t.rule.Members[t.decider-1]), true
}

// Quorum returns the rule that the answers are counted under. On a [WatermarkList] without one,
// and in an outcome of a request that was never parked, it is the zero Quorum.
func (t Tally) Quorum() Quorum { return Quorum{rule: t.rule} }

// String returns the tally on one line, for logs: the rule, who acked and who refused.
func (t Tally) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%v: acked %d", t.Quorum(), slices.Collect(t.Acked()))
	for peer, reason := range t.Refused() {
		fmt.Fprintf(&text, ", %d refused (%s)", peer, strings.ReplaceAll(safetext.Sprint(reason), "\n", "; "))
	}
	return text.String()
}

// members yields the members that pass the test.
func (t Tally) members(test func(i int) bool) iter.Seq[PeerID] {
	return func(yield func(PeerID) bool) {
		if t.rule == nil {
			return
		}
		for i, peer := range t.rule.Members {
			if test(i) && !yield(PeerID(peer)) {
				return
			}
		}
	}
}

func (t Tally) hasAcked(i int) bool {
	if t.answers != nil && t.answers.wide != nil {
		return threshold.Has(t.answers.wide, i)
	}
	return t.acked>>i&1 != 0
}

func (t Tally) hasRefused(i int) bool {
	switch {
	case t.answers == nil:
		return false
	case t.answers.wide != nil:
		return threshold.Has(t.answers.wide[len(t.answers.wide)/2:], i)
	}
	return threshold.Has(t.answers.refused[:], i)
}

// isDown tells whether a member was down; it may have answered all the same.
func (t Tally) isDown(i int) bool {
	return t.down.has(PeerID(t.rule.Members[i]))
}

// clone returns a copy that later answers to the entry do not change. The log is only ever
// appended to, so the copy can share what is there.
func (a *answers) clone() *answers {
	if a == nil {
		return nil
	}
	return &answers{refused: a.refused, wide: slices.Clone(a.wide), log: slices.Clip(a.log)}
}

// sets returns the members of an entry that acked and those that refused. The second is nil if
// nobody can have refused yet.
func (e *entry[K]) sets() (acked, refused []uint64) {
	switch {
	case e.extra == nil || e.extra.answers == nil:
		return e.acked[:], nil
	case e.extra.answers.wide == nil:
		return e.acked[:], e.extra.answers.refused[:]
	}
	wide := e.extra.answers.wide
	return wide[:len(wide)/2], wide[len(wide)/2:]
}

// heardLocked returns who has answered an entry that has a rule of its own. What may still change is copied.
func (e *entry[K]) heardLocked() (rule *threshold.Rule, acked uint64, more *answers) {
	if e.extra != nil {
		more = e.extra.answers.clone()
	}
	return e.rule, e.acked[0], more
}
