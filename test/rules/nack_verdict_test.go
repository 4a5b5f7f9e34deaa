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

func TestNack_EndsTheEntryOnceTheQuorumIsUnreachable(t *testing.T) {
	first, second := errors.New("disk full"), errors.New("shutting down")
	for name, quorum := range map[string]Quorum{"majority": kit.MajorityOf3, "wide": AtLeast(69, kit.PeerRange(1, 70)...), "weighted": Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1})} {
		for _, nilReason := range []bool{false, true} {
			var outs kit.Recorder[int]
			l := New[int](Options{Timeout: time.Hour})
			require.NoError(t, l.Add(1, quorum, outs.Record))
			reason := second
			if nilReason {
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
			if nilReason {
				reason = ErrNoReason
			}
			out := outs.TakeOne(t)
			require.Equal(t, EndUnreachable, out.End)
			require.ErrorIs(t, out.Err, ErrUnreachable)
			require.Equal(t, ErrUnreachable, errors.Unwrap(out.Err), "the error must not wrap a peer's error")
			require.Equal(t, []error{first, reason}, refusalReasons(out.Tally),
				"the tally must have both nacks, in order of arrival")
			require.ErrorContains(t, out.Err, "disk full")
			require.Equal(t, AckUnknown, l.Nack(1, 2, nil), "the entry must be gone when the third response arrives")
			require.Equal(t, AckUnknown, l.Ack(1, 2))
			require.EqualValues(t, 2, l.Stats().AcksUnknown)
			require.NoError(t, l.Close())
		}
	}
}

func TestAllOf_EntrySucceedsOnlyWhenEveryPartIsMet(t *testing.T) {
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
	require.Equal(t, AckDecided, l.Nack(2, 4, kit.ErrTest), "one unreachable part must end the entry")
	require.Equal(t, EndUnreachable, outs.TakeOne(t).End)

	// Peer 3 is a member of both parts, and counts in each.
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

func TestWeighted_MemberWithoutVotesIsInTheTallyButCannotEndTheEntry(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	quorum := Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 9: 0})
	require.NoError(t, l.Add(1, quorum, outs.Record))
	require.Equal(t, AckCounted, l.Ack(1, 1))
	require.Equal(t, AckCounted, l.Ack(1, 9))
	require.Equal(t, AckDuplicate, l.Ack(1, 9))
	require.Equal(t, AckDecided, l.Ack(1, 2))
	require.Equal(t, []PeerID{1, 2, 9}, slices.Collect(outs.TakeOne(t).Tally.Acked()))

	require.NoError(t, l.Add(1, quorum, outs.Record))
	require.Equal(t, AckCounted, l.Nack(1, 9, kit.ErrTest))
	require.Equal(t, AckDecided, l.Nack(1, 2, kit.ErrTest))
	require.Equal(t, EndUnreachable, outs.TakeOne(t).End)
}

func TestAnswered_CountsAcksNacksAndDownPeersAsResponses(t *testing.T) {
	var outs kit.Recorder[string]
	f := kit.NewKeyedFixture(Options{})
	scatter := func(q Quorum) { require.NoError(t, f.Add("k", Answered(q), outs.Record)) }
	scatter(All(1, 2, 3))
	require.Equal(t, AckCounted, f.AckWith("k", 1, "one"))
	require.Equal(t, AckCounted, f.Nack("k", 2, kit.ErrTest))
	require.Equal(t, AckDuplicate, f.Nack("k", 2, kit.ErrTest))
	require.Equal(t, AckCounted, f.Ack("k", 2), "an ack after a nack must count, but not as another peer's response")
	require.Equal(t, AckDecided, f.Nack("k", 3, kit.ErrTest))
	out := outs.TakeOne(t)
	require.Equal(t, EndReached, out.End)
	require.NoError(t, out.Err)
	require.Equal(t, map[PeerID]error{3: kit.ErrTest}, maps.Collect(out.Tally.Refused()))

	scatter(kit.MajorityOf3) // Nacks alone meet the quorum.
	f.Nack("k", 1, kit.ErrTest)
	require.Equal(t, AckDecided, f.Nack("k", 2, kit.ErrTest))
	require.Equal(t, EndReached, outs.TakeOne(t).End)

	scatter(kit.MajorityOf3) // PeerDown counts as a response, and can end the entry.
	f.Nack("k", 1, kit.ErrTest)
	require.Equal(t, 1, f.PeerDown(2, errOther))
	out = outs.TakeOne(t)
	peer, _ := out.Tally.Decider()
	require.Equal(t, PeerID(2), peer)
	require.Equal(t, EndReached, out.End)

	scatter(kit.MajorityOf3) // Peer 2 is still down, so a new entry needs only one ack.
	require.Equal(t, AckDecided, f.Ack("k", 1))
	out = outs.TakeOne(t)
	require.Equal(t, map[PeerID]error{2: errOther}, maps.Collect(out.Tally.Refused()))
	require.Equal(t, []PeerID{3}, slices.Collect(out.Tally.Missing()))

	scatter(kit.MajorityOf3) // After PeerUp, peer 2 no longer counts as having responded.
	f.PeerUp(2)
	require.Equal(t, AckCounted, f.Ack("k", 1))
	require.Equal(t, 1, f.AckBatch([]string{"k", "k"}, 3))
	require.Equal(t, EndReached, outs.TakeOne(t).End)
	require.ErrorIs(t, AllOf(Answered(kit.MajorityOf3), kit.MajorityOf3).Err(), ErrInvalidQuorum)
	require.ErrorIs(t, Answered(External()).Err(), ErrInvalidQuorum)
	kit.CheckCounters(t, f.WaitingList)
}

// Other tests check Quorum.Verdict itself. This test checks that the list agrees with Verdict after
// each response.
func TestWaitingList_EndsAnEntryAtTheResponseThatDecidesItsQuorum(t *testing.T) {
	quorums := []Quorum{
		Majority(1), kit.MajorityOf3, Majority(1, 2, 3, 4), All(1, 2, 3), AtLeast(1, 1, 2, 3), AtLeast(2, 1, 2, 3, 4),
		Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1}), Weighted(1, map[PeerID]uint64{1: 1, 2: 0}),
		AllOf(Majority(1, 2, 3), Majority(4)), AllOf(Majority(1, 2), Majority(2, 3)), AtLeastOf(1, All(1, 2), All(3, 4)),
	}
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	key := 0
	for _, quorum := range quorums {
		members := quorum.Members()
		// Enumerate the sequences of five or six responses. A sequence is encoded as a number, in
		// which each digit stands for the ack or the nack of one member.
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
			require.NoError(t, l.Add(key, quorum, func(o Outcome[int]) { out = o }))
			var acked, nacked []PeerID
			for digits, i := n, 0; i < length && out.End == 0; digits, i = digits/base, i+1 {
				peer, nack := members[digits%base/2], digits%2 == 1
				var want, got AckResult
				switch hasAcked := slices.Contains(acked, peer); {
				case hasAcked || nack && slices.Contains(nacked, peer):
					want = AckDuplicate
				case nack:
					nacked = append(nacked, peer)
				default:
					acked = append(acked, peer)
				}
				verdict := quorum.Verdict(acked, nacked)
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
					require.Failf(t, "the list disagrees with Verdict", "%v: acked %v, nacked %v: result %v, want %v, end %v", quorum, acked, nacked, got, want, out.End)
				}
			}
			l.Fail(key, nil)
		}
	}
	kit.CheckCounters(t, l)
}
