package rules

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestWatermarkTally_AckedYieldsTheMembersThatHoldTheIndex(t *testing.T) {
	for name, c := range map[string]struct {
		q     Quorum
		extra []PeerID // the members other than 1, 2 and 3
	}{
		"3 members":  {kit.MajorityOf3, nil},
		"70 members": {AllOf(kit.MajorityOf3, AtLeast(1, kit.PeerRange(0, 70)...)), append([]PeerID{0}, kit.PeerRange(4, 66)...)},
		"weights":    {Weighted(2, map[PeerID]uint64{1: 1, 2: 1, 3: 1, 9: 0}), []PeerID{9}},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWatermarkList(10, kit.ManualSweepOptions)
			var outs kit.Recorder[int]
			kit.ParkAt(t, w, outs.Record, 13, 12, 11)
			kit.MustSetQuorum(t, w, c.q)
			acked := func(tally Tally) []PeerID {
				require.Equal(t, c.q.Members(), slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(tally.Acked()), tally.Missing()))))
				for range tally.Refused() {
					t.Error("the tally of a WatermarkList must have no nacks")
				}
				for range tally.Responses() {
					t.Error("the tally of a WatermarkList must have no payloads")
				}
				return slices.DeleteFunc(slices.Collect(tally.Acked()), func(p PeerID) bool { return slices.Contains(c.extra, p) })
			}
			kit.AckAt(w, 13, c.extra...)
			w.Ack(13, 1)
			w.Ack(11, 3)
			require.Equal(t, []PeerID{1, 3}, acked(outs.TakeOne(t).Tally))
			parked := map[int]Parked[int]{}
			for p := range w.All() {
				parked[p.Key] = p
			}
			require.Equal(t, []PeerID{1}, acked(parked[12].Tally))
			w.Ack(12, 2)
			first := outs.TakeOne(t)
			require.Equal(t, 12, first.Key)
			require.Equal(t, []PeerID{1, 2}, acked(first.Tally), "the tally must include the deciding ack")
			decider, ok := first.Tally.Decider()
			require.True(t, ok)
			require.EqualValues(t, 2, decider)
			require.Equal(t, c.q.Members(), first.Tally.Quorum().Members())

			w.Advance(13)
			last := outs.TakeOne(t)
			require.Equal(t, []PeerID{1}, acked(last.Tally))
			_, ok = last.Tally.Decider()
			require.False(t, ok, "a request that Advance completes must have no Decider")
			kit.AckAt(w, 99, 1, 2, 3)
			w.BeginTerm(0)
			require.Equal(t, []PeerID{1}, acked(last.Tally), "later calls must not change a tally")
			require.Equal(t, []PeerID{1}, acked(parked[12].Tally))

			kit.MustSetQuorum(t, w, AllOf(c.q, All(1, 2, 3)))
			kit.AckAt(w, 200, 1, 2)
			kit.ParkAt(t, w, outs.Record, 150, 120, 5)
			require.Equal(t, []PeerID{1, 2}, slices.Collect(outs.TakeOne(t).Tally.Acked()), "an Add at a reached index must get the current acks")
			kit.AckAt(w, 200, c.extra...)
			kit.MustSetQuorum(t, w, c.q)
			list := outs.Take()
			require.Len(t, list, 2)
			for _, out := range list {
				_, ok = out.Tally.Decider()
				require.False(t, ok, "a request that SetQuorum completes must have no Decider")
				require.Equal(t, []PeerID{1, 2}, acked(out.Tally))
			}
			kit.ParkAt(t, w, outs.Record, 300)
			w.FailAll(errors.New("other"))
			require.Empty(t, acked(outs.TakeOne(t).Tally))
		})
	}
}

func TestWatermarkTally_IsZeroWithoutAQuorum(t *testing.T) {
	w, got := NewWatermarkList(0, kit.ManualSweepOptions), new(kit.Recorder[int])
	kit.ParkAt(t, w, got.Record, 0, 1, 2)
	w.Advance(1)
	w.FailAll(nil)
	require.Len(t, got.Outcomes, 3)
	for _, out := range got.Outcomes {
		require.True(t, out.Tally == Tally{}, "index %d", out.Key)
	}
}

func TestWatermarkTally_OfAnAlreadyReachedIndexHasAcksButNoDecider(t *testing.T) {
	for _, members := range []int{64, 65} {
		w := NewWatermarkList(0, kit.ManualSweepOptions)
		kit.MustSetQuorum(t, w, AtLeast(1, kit.PeerRange(1, members)...))
		w.Ack(1, PeerID(members))
		out, err := w.Wait(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, []PeerID{PeerID(members)}, slices.Collect(out.Tally.Acked()))
		require.Equal(t, EndReached, out.Tally.End())
		_, decided := out.Tally.Decider()
		require.False(t, decided)
	}
}

func TestWatermarkTally_HasNoDeciderAfterAdvanceOrSetQuorum(t *testing.T) {
	w := NewWatermarkList(0, kit.ManualSweepOptions)
	kit.MustSetQuorum(t, w, All(1, 2))
	w.Ack(10, 1)
	var outs kit.Recorder[int]
	for _, move := range []func(){func() { w.Advance(1) }, func() { kit.MustSetQuorum(t, w, All(1)) }} {
		kit.ParkAt(t, w, outs.Record, w.Watermark()+1)
		move()
		peer, decided := outs.TakeOne(t).Tally.Decider()
		require.Zero(t, peer)
		require.False(t, decided)
	}
}

// Each callback acks all indexes for peer 2. Those acks must not appear in the tallies of the later
// callbacks.
func TestWatermarkTally_IsTakenBeforeFailAllRunsAnyCallback(t *testing.T) {
	for _, quorum := range []Quorum{{}, kit.MajorityOf3} {
		w := NewWatermarkList(0, kit.ManualSweepOptions)
		_, err := w.SetQuorum(quorum, nil)
		require.Equal(t, quorum.String() == kit.MajorityOf3.String(), err == nil)
		w.Ack(10, 1)
		const n = 40
		for index := range n {
			kit.ParkAt(t, w, func(out Outcome[int]) {
				w.Ack(n, 2)
				var want []PeerID
				if err == nil && out.Key <= 10 {
					want = []PeerID{1}
				}
				require.Equal(t, want, slices.Collect(out.Tally.Acked()), out.Key)
			}, index+1)
		}
		require.Equal(t, n, w.FailAll(kit.ErrTest))
	}
}
