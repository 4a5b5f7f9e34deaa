package rules

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestTally_OfAWatermarkListNamesWhoHoldsTheIndex(t *testing.T) {
	for name, c := range map[string]struct {
		q     Quorum
		extra []PeerID // besides 1, 2 and 3; they ack 13
	}{
		"three":   {OfThree, nil},
		"seventy": {AllOf(OfThree, AtLeast(1, Span(0, 70)...)), append([]PeerID{0}, Span(4, 66)...)},
		"weights": {Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1, 9: 0}), []PeerID{9}},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWatermarkList(10, Unswept)
			var outs Outcomes[int]
			ParkAt(t, w, outs.Note, 13, 12, 11)
			SetRule(t, w, c.q)
			acked := func(tally Tally) []PeerID {
				require.Equal(t, c.q.Members(), slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(tally.Acked()), tally.Missing()))))
				for range tally.Refused() {
					t.Error("nobody refuses")
				}
				for range tally.Responses() {
					t.Error("nobody sends anything")
				}
				return slices.DeleteFunc(slices.Collect(tally.Acked()), func(p PeerID) bool { return slices.Contains(c.extra, p) })
			}
			AckAt(w, 13, c.extra...)
			w.Ack(13, 1)
			w.Ack(11, 3)
			require.Equal(t, []PeerID{1, 3}, acked(outs.One(t).Tally))
			parked := map[int]Parked[int]{}
			for p := range w.All() {
				parked[p.Key] = p
			}
			require.Equal(t, []PeerID{1}, acked(parked[12].Tally))
			w.Ack(12, 2)
			first := outs.One(t)
			require.Equal(t, 12, first.Key)
			require.Equal(t, []PeerID{1, 2}, acked(first.Tally), "the one that decided is in it")
			decider, ok := first.Tally.Decider()
			require.True(t, ok)
			require.EqualValues(t, 2, decider)
			require.Equal(t, c.q.Members(), first.Tally.Quorum().Members())

			w.Advance(13)
			last := outs.One(t)
			require.Equal(t, []PeerID{1}, acked(last.Tally))
			_, ok = last.Tally.Decider()
			require.False(t, ok, "Advance is nobody's ack")
			AckAt(w, 99, 1, 2, 3)
			w.BeginTerm(0)
			require.Equal(t, []PeerID{1}, acked(last.Tally), "a tally never changes")
			require.Equal(t, []PeerID{1}, acked(parked[12].Tally))

			SetRule(t, w, AllOf(c.q, All(1, 2, 3)))
			AckAt(w, 200, 1, 2)
			ParkAt(t, w, outs.Note, 150, 120, 5)
			require.Equal(t, []PeerID{1, 2}, slices.Collect(outs.One(t).Tally.Acked()), "inside Add")
			AckAt(w, 200, c.extra...)
			SetRule(t, w, c.q)
			list := outs.Take()
			require.Len(t, list, 2)
			for _, out := range list {
				_, ok = out.Tally.Decider()
				require.False(t, ok, "SetQuorum is nobody's ack")
				require.Equal(t, []PeerID{1, 2}, acked(out.Tally))
			}
			ParkAt(t, w, outs.Note, 300)
			w.FailAll(errors.New("other"))
			require.Empty(t, acked(outs.One(t).Tally))
		})
	}
}

func TestTally_WithoutAQuorumIsZero(t *testing.T) {
	w, got := NewWatermarkList(0, Unswept), new(Outcomes[int])
	ParkAt(t, w, got.Note, 0, 1, 2)
	w.Advance(1)
	w.FailAll(nil)
	require.Len(t, got.List, 3)
	for _, out := range got.List {
		require.True(t, out.Tally == Tally{}, "index %d", out.Key)
	}
}

func TestTally_OfAnIndexThatWasReachedOnArrival(t *testing.T) {
	for _, members := range []int{64, 65} {
		w := NewWatermarkList(0, Unswept)
		SetRule(t, w, AtLeast(1, Span(1, members)...))
		w.Ack(1, PeerID(members))
		out, err := w.Wait(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, []PeerID{PeerID(members)}, slices.Collect(out.Tally.Acked()))
		require.Equal(t, EndReached, out.Tally.End())
		_, decided := out.Tally.Decider()
		require.False(t, decided)
	}
}

func TestDecider_IsNobodyIfNoAckMovedTheMark(t *testing.T) {
	w := NewWatermarkList(0, Unswept)
	SetRule(t, w, All(1, 2))
	w.Ack(10, 1)
	var outs Outcomes[int]
	for _, move := range []func(){func() { w.Advance(1) }, func() { SetRule(t, w, All(1)) }} {
		ParkAt(t, w, outs.Note, w.Watermark()+1)
		move()
		peer, decided := outs.One(t).Tally.Decider()
		require.Zero(t, peer)
		require.False(t, decided)
	}
}

// Callbacks of FailAll may move what members hold. The outcomes tell who held the index when all was claimed.
func TestFailAll_TellsWhoHadTheIndexThen(t *testing.T) {
	for _, rule := range []Quorum{{}, OfThree} {
		w := NewWatermarkList(0, Unswept)
		_, err := w.SetQuorum(rule, nil)
		require.Equal(t, rule.String() == OfThree.String(), err == nil)
		w.Ack(10, 1)
		const n = 40
		for index := range n {
			ParkAt(t, w, func(out Outcome[int]) {
				w.Ack(n, 2)
				var want []PeerID
				if err == nil && out.Key <= 10 {
					want = []PeerID{1}
				}
				require.Equal(t, want, slices.Collect(out.Tally.Acked()), out.Key)
			}, index+1)
		}
		require.Equal(t, n, w.FailAll(ErrTest))
	}
}
