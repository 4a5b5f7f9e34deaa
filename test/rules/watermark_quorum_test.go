package rules

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestWatermarkList_QuorumReturnsTheLastAcceptedQuorum(t *testing.T) {
	w := NewWatermarkList(10, Options{Timeout: time.Hour, TrackPeers: true})
	require.Zero(t, w.Quorum())
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	_, err := w.SetQuorum(Majority(), nil)
	require.ErrorIs(t, err, ErrInvalidQuorum)
	_, err = w.SetQuorum(kit.MajorityOfOthers, map[PeerID]int{7: 0})
	require.ErrorIs(t, err, ErrBehind)
	w.BeginTerm(11)
	require.Equal(t, kit.MajorityOf3.String(), w.Quorum().String())
	kit.MustSetQuorum(t, w, kit.MajorityOfOthers)
	require.Equal(t, kit.MajorityOfOthers.String(), w.Quorum().String())
}

// Peer 3 trails the log by ten entries for as long as the load lasts.
func TestSetQuorum_DistantPeerJoinsUnderLoadInTwoSteps(t *testing.T) {
	const lag = 10
	w := NewWatermarkList(0, Options{})
	kit.MustSetQuorum(t, w, All(1, 2))
	last := 0
	write := func() {
		last++
		w.Appended(last)
		w.Ack(last, 1)
		w.Ack(last, 2)
		w.Ack(last-lag, 3)
	}
	for range 100 {
		write()
		requireErrBehind(t, w, All(1, 2, 3), map[PeerID]int{3: last - lag}, "3")
	}

	kit.MustSetQuorum(t, w, All(1, 2, 3))
	w.Ack(last-lag, 3)
	for written := range 100 {
		match, known := w.Match(3)
		require.True(t, known)
		require.Equal(t, written >= lag, match >= w.Watermark(), "after %d writes", written)
		write()
	}

	require.Equal(t, last-lag, w.Watermark(), "commits must wait for peer 3")
	kit.MustSetQuorum(t, w, All(1, 2))
	require.Equal(t, last, w.Watermark())
}

func TestWatermarkList_WithNoQuorumOrExternalOnlyAdvanceMovesTheWatermark(t *testing.T) {
	for name, prepare := range map[string]func(w *WatermarkList[int]){
		"no quorum": func(*WatermarkList[int]) {},
		"External":  func(w *WatermarkList[int]) { kit.MustSetQuorum(t, w, External()) },
		"External after a majority": func(w *WatermarkList[int]) {
			kit.MustSetQuorum(t, w, kit.MajorityOf3)
			w.Ack(11, 1)
			assert.Zero(t, kit.MustSetQuorum(t, w, External()))
		},
		"after a rejected quorum": func(w *WatermarkList[int]) {
			_, err := w.SetQuorum(Majority(1, 1), nil)
			require.Error(t, err)
		},
		"no quorum, after BeginTerm": func(w *WatermarkList[int]) { w.BeginTerm(1) },
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWatermarkList(10, kit.ManualSweepOptions)
			var outs kit.Recorder[int]
			kit.ParkAt(t, w, outs.Record, 11)
			prepare(w)
			for peer := range PeerID(5) {
				assert.Equal(t, AckNotMember, w.Ack(20, peer))
				requireMatchIndexes(t, w, nil, peer)
			}
			assert.Empty(t, outs.Keys())
			assert.Equal(t, 10, w.Watermark())
			assert.Equal(t, 1, w.Advance(11))
			out := outs.TakeOne(t)
			assert.Empty(t, slices.Collect(out.Tally.Acked()))
			assert.Empty(t, slices.Collect(out.Tally.Missing()))
			_, decided := out.Tally.Decider()
			assert.False(t, decided)
			assert.Equal(t, !strings.Contains(name, "External"), out.Tally.Quorum().Err() != nil, "the tally must have the zero Quorum unless External was set")
			// A quorum that is set now does not count the earlier acks.
			kit.MustSetQuorum(t, w, kit.MajorityOf3)
			assert.Equal(t, AckCounted, w.Ack(20, 2))
			assert.Equal(t, 11, w.Watermark())
			assert.Equal(t, AckDecided, w.Ack(20, 3))
		})
	}
}

func TestWatermarkSetQuorum_KeepsNoAcksOfRemovedPeersOrNonMembers(t *testing.T) {
	w := NewWatermarkList[uint64](0, kit.ManualSweepOptions)
	var outs kit.Recorder[uint64]
	kit.ParkAt(t, w, outs.Record, 5, 6, 7)
	kit.MustSetQuorum(t, w, All(1, 2, 3))
	assert.Equal(t, AckNotMember, w.Ack(7, 4), "peer 4 is not a member yet")
	w.Ack(6, 1)
	w.Ack(7, 3)
	assert.Equal(t, AckDecided, w.Ack(5, 2))
	assert.Equal(t, []uint64{5}, outs.Keys())

	assert.Equal(t, 1, kit.MustSetQuorum(t, w, All(1, 3)), "removing peer 2 must commit index 6")
	assert.Equal(t, []uint64{5, 6}, outs.Keys())
	assert.Equal(t, AckNotMember, w.Ack(7, 2), "peer 2 is no longer a member")
	assert.EqualValues(t, 6, w.Watermark())

	assert.Zero(t, kit.MustSetQuorum(t, w, All(1, 2, 3, 4)))
	requireMatchIndexes(t, w, map[PeerID]uint64{1: 6, 3: 7}, 2, 4)
	w.Ack(7, 1)
	assert.Equal(t, AckCounted, w.Ack(7, 2), "the ack that peer 2 sent as a non-member must not make this a duplicate")
	assert.Equal(t, []uint64{5, 6}, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(7, 4))
	assert.Equal(t, []uint64{5, 6, 7}, outs.Keys())

	kit.MustSetQuorum(t, w, External()) // removes all members
	kit.MustSetQuorum(t, w, All(1, 2))
	requireMatchIndexes(t, w, nil, 1, 2)
}

func TestWatermarkSetQuorum_MatchSetsTheIndexesOfNewMembers(t *testing.T) {
	w := NewWatermarkList(10, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, outs.Record, 12, 15, 18, 20)
	n, err := w.SetQuorum(All(1, 2), map[PeerID]int{1: 15, 2: 13, 7: 0})
	require.NoError(t, err, "peer 7 is not a member, so its low index must be ignored")
	require.Equal(t, 1, n)
	require.Equal(t, 13, w.Watermark())
	requireMatchIndexes(t, w, map[PeerID]int{1: 15, 2: 13}, 7)
	require.Equal(t, AckDuplicate, w.Ack(13, 2), "an index in match must count as acked")
	requireErrBehind(t, w, All(1, 2, 3), map[PeerID]int{3: 12}, "3")
	requireErrBehind(t, w, All(1, 3, 4), map[PeerID]int{3: 99, 4: 0}, "4")
	requireMatchIndexes(t, w, map[PeerID]int{1: 15, 2: 13}, 3, 4)
	require.Equal(t, AckNotMember, w.Ack(20, 3), "a failed SetQuorum must keep the old quorum")

	// Existing members keep their indexes, whether match gives a higher or a lower one.
	n, err = w.SetQuorum(All(1, 2, 3), map[PeerID]int{1: 0, 2: 99, 3: 13})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatchIndexes(t, w, map[PeerID]int{1: 15, 2: 13, 3: 13})
	require.Equal(t, AckDecided, kit.AckAt(w, 18, 1, 2, 3))

	// A new member that is not in match is accepted. Under All, nothing commits until it acks.
	n, err = w.SetQuorum(All(1, 4), map[PeerID]int{})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatchIndexes(t, w, map[PeerID]int{1: 18}, 4)
	require.Equal(t, AckCounted, w.Ack(20, 1))
	require.Equal(t, 18, w.Watermark())
	n, err = w.SetQuorum(All(1, 5), map[PeerID]int{5: 20})
	require.NoError(t, err)
	require.Equal(t, 1, n, "replacing peer 4 with a peer that holds index 20 must commit that index")
	require.Equal(t, []int{12, 15, 18, 20}, outs.Keys())
	for _, out := range outs.Take() {
		_, decided := out.Tally.Decider()
		require.Equal(t, out.Key == 15 || out.Key == 18, decided)
	}
	w.BeginTerm(30)
	n, err = w.SetQuorum(All(1, 5, 6), map[PeerID]int{6: 25, 5: 90})
	require.NoError(t, err)
	require.Zero(t, n)
	requireMatchIndexes(t, w, map[PeerID]int{6: 25}, 1, 5)
	require.Equal(t, 20, w.Watermark())
	kit.CheckWatermarkList(t, w)
}

func TestWatermarkSetQuorum_InvalidQuorumChangesNothing(t *testing.T) {
	var zero Quorum
	for name, bad := range map[string]Quorum{
		"zero": zero, "no peers": Majority(), "repeated": All(1, 1), "too many": AtLeast(4, 1, 2, 3),
		"none needed": AtLeast(0, 1), "no votes": Weighted(0, map[PeerID]uint64{1: 1}),
		"overflow":   Weighted(1, map[PeerID]uint64{1: math.MaxUint64, 2: 1}),
		"empty part": AllOf(kit.MajorityOf3, Majority()), "external part": AllOf(kit.MajorityOf3, External()), "no parts": AllOf(),
	} {
		w := NewWatermarkList(0, kit.ManualSweepOptions)
		var outs kit.Recorder[int]
		kit.ParkAt(t, w, outs.Record, 1, 2)
		kit.MustSetQuorum(t, w, All(1, 2))
		w.Ack(2, 1)
		completed, err := w.SetQuorum(bad, map[PeerID]int{1: 9, 2: 9, 3: 9})
		require.ErrorIs(t, err, ErrInvalidQuorum, name)
		require.Zero(t, completed)
		requireMatchIndexes(t, w, map[PeerID]int{1: 2}, 2, 3)
		require.Zero(t, w.Watermark())
		require.Equal(t, AckDecided, w.Ack(1, 2))
		require.Equal(t, []PeerID{1, 2}, outs.TakeOne(t).Tally.Quorum().Members())
	}
}
