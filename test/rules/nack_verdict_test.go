package rules

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestVerdict_UnreachableAtTheSecondRefusalOfThree(t *testing.T) {
	first, second := errors.New("disk full"), errors.New("shutting down")
	for name, rule := range map[string]Quorum{"majority": kit.MajorityOf3, "wide": AtLeast(69, kit.PeerRange(1, 70)...), "weighted": Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1})} {
		for _, nils := range []bool{false, true} {
			var outs kit.Recorder[int]
			l := New[int](Options{Timeout: time.Hour})
			require.NoError(t, l.Add(1, rule, outs.Record))
			reason := second
			if nils {
				reason = nil
			}
			if name == "weighted" {
				require.Equal(t, AckCounted, l.Nack(1, 2, first))
				require.Empty(t, outs.Take())
				require.Equal(t, AckDecided, l.Nack(1, 3, reason))
			} else {
				require.Equal(t, AckCounted, l.Nack(1, 3, first))
				require.Empty(t, outs.Take())
				require.Equal(t, AckDecided, l.Nack(1, 1, reason))
			}
			if nils {
				reason = ErrNoReason
			}
			out := outs.TakeOne(t)
			require.Equal(t, EndUnreachable, out.End)
			require.ErrorIs(t, out.Err, ErrUnreachable)
			require.Equal(t, ErrUnreachable, errors.Unwrap(out.Err), "it matches nothing of its peers'")
			require.Equal(t, []error{first, reason}, refusalReasons(out.Tally), "in order of arrival, nothing else")
			require.ErrorContains(t, out.Err, "disk full")
			require.Equal(t, AckUnknown, l.Nack(1, 2, nil), "a third answer is late")
			require.Equal(t, AckUnknown, l.Ack(1, 2))
			require.EqualValues(t, 2, l.Stats().AcksUnknown)
			require.NoError(t, l.Close())
		}
	}
}

func TestVerdict_JointIsUndecidedUntilTheSmallSideHasSpoken(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	require.NoError(t, l.Add(1, AllOf(Majority(1, 2, 3), Majority(4)), outs.Record))
	require.Equal(t, AckCounted, l.Ack(1, 1))
	require.Equal(t, AckCounted, l.Ack(1, 2))
	require.Equal(t, AckCounted, l.Ack(1, 3))
	require.Equal(t, AckDecided, l.Ack(1, 4))
	require.Equal(t, EndReached, outs.TakeOne(t).End)

	require.NoError(t, l.Add(2, AllOf(Majority(1, 2, 3), Majority(4)), outs.Record))
	require.Equal(t, AckCounted, l.Ack(2, 1))
	require.Equal(t, AckDecided, l.Nack(2, 4, kit.ErrTest), "the new side cannot be met any more")
	require.Equal(t, EndUnreachable, outs.TakeOne(t).End)

	// A peer of both sides counts in both.
	require.NoError(t, l.Add(3, AllOf(Majority(1, 2, 3), Majority(3, 4, 5)), outs.Record))
	require.Equal(t, AckCounted, l.Ack(3, 3))
	require.Equal(t, AckCounted, l.Ack(3, 1))
	require.Equal(t, AckDecided, l.Ack(3, 5))
	require.Equal(t, EndReached, outs.TakeOne(t).End)

	for _, empty := range []Quorum{AllOf(kit.MajorityOf3, Majority()), AllOf(Majority(), kit.MajorityOf3), AllOf(), AtLeastOf(1, kit.MajorityOf3, All())} {
		require.ErrorIs(t, l.Add(4, empty, outs.Record), ErrInvalidQuorum)
	}
	require.Empty(t, outs.Take())
}

func TestVerdict_MemberWithoutVotesAnswersButDecidesNothing(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	rule := Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 9: 0})
	require.NoError(t, l.Add(1, rule, outs.Record))
	require.Equal(t, AckCounted, l.Ack(1, 1))
	require.Equal(t, AckCounted, l.Ack(1, 9))
	require.Equal(t, AckDuplicate, l.Ack(1, 9))
	require.Equal(t, AckDecided, l.Ack(1, 2))
	require.Equal(t, []PeerID{1, 2, 9}, slices.Collect(outs.TakeOne(t).Tally.Acked()))

	require.NoError(t, l.Add(1, rule, outs.Record))
	require.Equal(t, AckCounted, l.Nack(1, 9, kit.ErrTest))
	require.Equal(t, AckDecided, l.Nack(1, 2, kit.ErrTest))
	require.Equal(t, EndUnreachable, outs.TakeOne(t).End)
}

func TestAnswered_IsMetByThoseWhoHaveAnsweredEitherWay(t *testing.T) {
	var outs kit.Recorder[string]
	s := kit.NewKeyedFixture(Options{})
	scatter := func(q Quorum) { require.NoError(t, s.Add("k", Answered(q), outs.Record)) }
	scatter(All(1, 2, 3))
	require.Equal(t, AckCounted, s.AckWith("k", 1, "one"))
	require.Equal(t, AckCounted, s.Nack("k", 2, kit.ErrTest))
	require.Equal(t, AckDuplicate, s.Nack("k", 2, kit.ErrTest))
	require.Equal(t, AckCounted, s.Ack("k", 2), "an ack after a nack counts, but answers nothing new")
	require.Equal(t, AckDecided, s.Nack("k", 3, kit.ErrTest))
	out := outs.TakeOne(t)
	require.Equal(t, EndReached, out.End)
	require.NoError(t, out.Err)
	require.Equal(t, map[PeerID]error{3: kit.ErrTest}, maps.Collect(out.Tally.Refused()))

	scatter(kit.MajorityOf3) // all refuse: it is never unreachable
	s.Nack("k", 1, kit.ErrTest)
	require.Equal(t, AckDecided, s.Nack("k", 2, kit.ErrTest))
	require.Equal(t, EndReached, outs.TakeOne(t).End)

	scatter(kit.MajorityOf3) // a peer that goes down has answered, and decides
	s.Nack("k", 1, kit.ErrTest)
	require.Equal(t, 1, s.PeerDown(2, errOther))
	out = outs.TakeOne(t)
	peer, _ := out.Tally.Decider()
	require.Equal(t, PeerID(2), peer)
	require.Equal(t, EndReached, out.End)

	scatter(kit.MajorityOf3) // and is looked at by every ack
	require.Equal(t, AckDecided, s.Ack("k", 1))
	out = outs.TakeOne(t)
	require.Equal(t, map[PeerID]error{2: errOther}, maps.Collect(out.Tally.Refused()))
	require.Equal(t, []PeerID{3}, slices.Collect(out.Tally.Missing()))

	scatter(kit.MajorityOf3) // but not once it is up
	s.PeerUp(2)
	require.Equal(t, AckCounted, s.Ack("k", 1))
	require.Equal(t, 1, s.AckBatch([]string{"k", "k"}, 3))
	require.Equal(t, EndReached, outs.TakeOne(t).End)
	require.ErrorIs(t, AllOf(Answered(kit.MajorityOf3), kit.MajorityOf3).Err(), ErrInvalidQuorum)
	require.ErrorIs(t, Answered(External()).Err(), ErrInvalidQuorum)
	kit.CheckCounters(t, s.WaitingList)
}

// The rule itself is compared with brute force elsewhere; here the list must apply
// each answer when it comes.
func TestVerdict_NeverOneAnswerTooEarlyOrTooLate(t *testing.T) {
	rules := []Quorum{
		Majority(1), kit.MajorityOf3, Majority(1, 2, 3, 4), All(1, 2, 3), AtLeast(1, 1, 2, 3), AtLeast(2, 1, 2, 3, 4),
		Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1}), Weighted(1, map[PeerID]uint64{1: 1, 2: 0}),
		AllOf(Majority(1, 2, 3), Majority(4)), AllOf(Majority(1, 2), Majority(2, 3)), AtLeastOf(1, All(1, 2), All(3, 4)),
	}
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	key := 0
	for _, rule := range rules {
		members := rule.Members()
		// Every sequence of up to five or six answers, as digits of a number: each is the
		// ack or the nack of one member.
		base, length := 2*len(members), 6
		if len(members) > 3 {
			length = 5
		}
		total := 1
		for range length {
			total *= base
		}
		step := quick.FullOrShort(1, 331)
		for n := 0; n < total; n += step {
			key++
			var out Outcome[int]
			require.NoError(t, l.Add(key, rule, func(o Outcome[int]) { out = o }))
			var acked, refused []PeerID
			for digits, i := n, 0; i < length && out.End == 0; digits, i = digits/base, i+1 {
				peer, nack := members[digits%base/2], digits%2 == 1
				var want, got AckResult
				switch was := slices.Contains(acked, peer); {
				case was || nack && slices.Contains(refused, peer):
					want = AckDuplicate
				case nack:
					refused = append(refused, peer)
				default:
					acked = append(acked, peer)
				}
				verdict := rule.Verdict(acked, refused)
				if want == 0 {
					want = AckCounted
					if verdict != Undecided {
						want = AckDecided
					}
				}
				if nack {
					got = l.Nack(key, peer, nil)
				} else {
					got = l.Ack(key, peer)
				}
				if got != want || out.End != map[Verdict]End{Reached: EndReached, Unreachable: EndUnreachable}[verdict] {
					require.Failf(t, "wrong answer", "%v: acked %v, refused %v: result %v, want %v, end %v", rule, acked, refused, got, want, out.End)
				}
			}
			l.Fail(key, nil)
		}
	}
	kit.CheckCounters(t, l)
}
