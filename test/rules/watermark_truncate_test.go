package rules

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestTruncate_LetsANewRequestReuseTheIndex(t *testing.T) {
	w := NewWatermarkList[uint64](0, kit.ManualSweepOptions)
	var first, second kit.Recorder[uint64]
	cause := errors.New("another leader")
	kit.ParkAt(t, w, first.Record, 7)
	n, err := w.Truncate(7, cause)
	require.NoError(t, err)
	assert.Equal(t, 1, n)
	out := first.TakeOne(t)
	assert.Equal(t, EndTruncated, out.End)
	require.ErrorIs(t, out.Err, ErrTruncated)
	require.ErrorIs(t, out.Err, cause)
	require.NotErrorIs(t, out.Err, ErrNotParked)
	kit.ParkAt(t, w, second.Record, 7)
	assert.Equal(t, 1, w.Advance(7))
	assert.Equal(t, EndReached, second.TakeOne(t).End)
	assert.Empty(t, first.Take())
	kit.CheckCounters(t, w)
}

// newListAtWatermark10 returns a list whose quorum needs peers 1 and 2. Peer 1 has already acked
// index 1000.
func newListAtWatermark10() *WatermarkList[int] {
	w := NewWatermarkList(10, kit.ManualSweepOptions)
	_, _ = w.SetQuorum(All(1, 2), nil)
	w.Ack(1000, 1)
	return w
}

func TestTruncate_EndsTheSuffixAndForgetsItsAcks(t *testing.T) {
	for _, from := range []int{10, 9, 0, -1, math.MinInt} {
		w := newListAtWatermark10()
		kit.ParkAt(t, w, kit.Ignore, 11)
		before := w.Stats()
		n, err := w.Truncate(from, kit.ErrTest)
		require.ErrorIs(t, err, ErrBelowWatermark)
		require.NotErrorIs(t, err, kit.ErrTest)
		require.Zero(t, n)
		require.Equal(t, before, w.Stats(), "a failed Truncate must change nothing")
		requireMatchIndexes(t, w, map[PeerID]int{1: 1000}, 2)
		require.Equal(t, AckDecided, w.Ack(11, 2))
	}
	for from := 31; from <= 61; from += quick.FullOrShort(1, 10) {
		w := newListAtWatermark10()
		w.Ack(30, 2)
		require.Equal(t, 30, w.Watermark())
		var outs kit.Recorder[int]
		for i := range 30 {
			kit.ParkAt(t, w, outs.Record, 31+(i*7)%30, 31+(i*7)%30) // adds the indexes out of order
		}
		n, err := w.Truncate(from, nil)
		require.NoError(t, err)
		require.Equal(t, 2*(61-from), n)
		for _, out := range outs.Outcomes {
			require.GreaterOrEqual(t, out.Key, from)
			require.Equal(t, EndTruncated, out.End)
			require.ErrorIs(t, out.Err, ErrTruncated)
			require.ErrorIs(t, out.Err, ErrNoReason)
			require.Equal(t, []PeerID{1}, slices.Collect(out.Tally.Acked()), "the tally must have the acks from before the truncation")
			require.Equal(t, []PeerID{2}, slices.Collect(out.Tally.Missing()))
		}
		require.Len(t, outs.Take(), n)
		require.Equal(t, 60-n, w.Len())
		requireMatchIndexes(t, w, map[PeerID]int{1: from - 1, 2: 30})
		require.Equal(t, AckDuplicate, w.Ack(from-1, 1))
		w.Ack(2000, 2)
		require.Equal(t, from-1, w.Watermark(), "the acks of peer 1 for the truncated indexes must be forgotten")
		require.Len(t, outs.Take(), 60-n)
		kit.ParkAt(t, w, outs.Record, from)
		require.Equal(t, AckDecided, w.Ack(from, 1))
		require.Equal(t, EndReached, outs.TakeOne(t).End)
		kit.CheckWatermarkList(t, w)
	}
	// Truncating above all requests ends none. The first round has no quorum, and the second has a
	// quorum but no acks.
	w := NewWatermarkList[uint64](0, kit.ManualSweepOptions)
	for _, from := range []uint64{math.MaxUint64, 6} {
		n, err := w.Truncate(from, kit.ErrTest)
		require.NoError(t, err)
		require.Zero(t, n)
		kit.MustSetQuorum(t, w, kit.MajorityOf3)
		kit.ParkAt(t, w, kit.Ignore, 5)
	}
	requireMatchIndexes(t, w, nil, 1)
	require.Equal(t, AckCounted, w.Ack(0, 1))
	require.Equal(t, 2, w.Len())
}

// Advance leaves free slots at the start of the list's storage. Truncate must find the requests
// that are stored after those slots.
func TestTruncate_EndsAllRemainingRequestsAfterAnAdvance(t *testing.T) {
	list := NewWatermarkList(0, Options{ManualSweep: true})
	for index := range 20 {
		require.NoError(t, list.Add(index+1, kit.Ignore))
	}
	require.Equal(t, 5, list.Advance(5))
	ended, err := list.Truncate(6, nil)
	require.NoError(t, err)
	require.Equal(t, 15, ended)
	kit.CheckCounters(t, list)
}
