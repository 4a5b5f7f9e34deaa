package rules

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// A Wait whose index was reached when it came parks nothing. It is a request all the same.
func TestOnEnd_IsToldOfAWaitForWhatIsReached(t *testing.T) {
	clock := NewHandClock()
	clock.Bend = func(now time.Time) time.Time { return now.Add(time.Duration(clock.Readings.Load()) * time.Second) }
	var told []Ended
	w := NewWatermarkList(5, Options{Clock: clock, OnEnd: func(e Ended) { told = append(told, e) }})
	out, err := w.Wait(t.Context(), 5)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Equal(t, []Ended{{End: EndReached, Waited: time.Second}}, told)
	require.NoError(t, w.Close())
	require.True(t, IsClosed(w.Done()))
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
