package rules

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestWatermarkAck_ReturnsTheAckResultThatApplies(t *testing.T) {
	w := NewWatermarkList[uint64](100, kit.ManualSweepOptions)
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "a list without a quorum has no members")
	kit.MustSetQuorum(t, w, External())
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "an External quorum has no members")
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	for _, s := range []struct {
		index     uint64
		peer      PeerID
		want      AckResult
		watermark uint64
		why       string
	}{
		{50, 1, AckCounted, 100, "a peer's first ack counts even below the watermark"},
		{50, 1, AckDuplicate, 100, "the peer has already acked this index"},
		{49, 1, AckDuplicate, 100, "the peer's ack of 50 covers 49"},
		{0, 2, AckCounted, 100, "a peer's first ack counts even at index 0"},
		{0, 2, AckDuplicate, 100, "the peer has already acked index 0"},
		{90, 1, AckCounted, 100, "a higher index counts even below the watermark"},
		{100, 2, AckCounted, 100, "an ack at the watermark counts"},
		{120, 1, AckCounted, 100, "only one peer is above the watermark"},
		{120, 4, AckNotMember, 100, "peer 4 is not in the quorum"},
		{math.MaxUint64, 0, AckNotMember, 100, "peer 0 is not in the quorum"},
		{110, 2, AckDecided, 110, "the watermark moves even if no request is parked"},
		{110, 2, AckDuplicate, 110, "the peer has already acked this index"},
		{110, 3, AckCounted, 110, "an ack at the watermark does not move it"},
		{111, 3, AckDecided, 111, "two peers hold 111"},
		{111, 2, AckCounted, 111, "111 is already committed"},
		{120, 2, AckDecided, 120, "two peers hold 120"},
		{119, 3, AckCounted, 120, "119 is already committed"},
		{120, 1, AckDuplicate, 120, "the peer has already acked this index"},
	} {
		assert.Equal(t, s.want, w.Ack(s.index, s.peer), "ack of %d by %d: %s", s.index, s.peer, s.why)
		assert.Equal(t, s.watermark, w.Watermark(), "after ack of %d by %d", s.index, s.peer)
	}
	st := w.Stats()
	assert.Equal(t, []uint64{5, 4, 0, 0}, []uint64{st.AcksDuplicate, st.AcksNotMember, st.AcksUnknown, st.AcksBeyond})
	requireMatchIndexes(t, w, map[PeerID]uint64{1: 120, 2: 120, 3: 119}, 0, 4, math.MaxUint64)
}

func TestWatermarkAck_JointQuorumNeedsBothMajorities(t *testing.T) {
	w := NewWatermarkList[uint32](0, kit.ManualSweepOptions)
	var outs kit.Recorder[uint32]
	kit.ParkAt(t, w, outs.Record, 1, 2)
	kit.MustSetQuorum(t, w, AllOf(kit.MajorityOf3, Majority(4)))
	assert.Equal(t, AckCounted, kit.AckAt(w, 2, 1, 2))
	assert.Equal(t, AckCounted, w.Ack(2, 3))
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(1, 4))
	assert.Equal(t, []uint32{1}, outs.Keys())
	assert.Equal(t, 1, kit.MustSetQuorum(t, w, All(1)), "index 2 must commit once peer 4 is no longer needed")

	w = NewWatermarkList[uint32](0, kit.ManualSweepOptions)
	kit.MustSetQuorum(t, w, AllOf(kit.MajorityOf3, Majority(3, 4, 5)))
	assert.Equal(t, AckCounted, kit.AckAt(w, 9, 4, 5))
	assert.Equal(t, AckCounted, w.Ack(9, 1))
	assert.Equal(t, AckDecided, w.Ack(8, 3), "the ack of peer 3 must count in both majorities")
	assert.EqualValues(t, 8, w.Watermark())

	w = NewWatermarkList[uint32](0, kit.ManualSweepOptions)
	kit.MustSetQuorum(t, w, AllOf(All(1), kit.MajorityOf3))
	w.Appended(1)
	assert.Equal(t, AckCounted, kit.AckAt(w, 1, 2, 3), "the followers must not commit without the leader")
	assert.Equal(t, AckDecided, w.Ack(1, 1))
}

// The acks are random. They are tried with each kind of quorum, and from several initial
// watermarks.
func TestWatermarkAck_MovesTheWatermarkToTheQuorumsCommittedIndex(t *testing.T) {
	for _, q := range []Quorum{
		kit.MajorityOf3, All(1, 2, 3), AtLeast(1, 1, 2, 3), Majority(0), AtLeast(2, 1, 2, 3, 4, 5),
		Weighted(3, map[PeerID]uint64{1: 1, 2: 1, 3: 2, 4: 0}),
		AllOf(kit.MajorityOf3, Majority(4)), AllOf(kit.MajorityOf3, Majority(3, 4, 5)),
		AtLeastOf(2, Majority(1, 2), Majority(3, 4), All(5)), Answered(kit.MajorityOf3), AtLeast(40, kit.PeerRange(1, 70)...),
	} {
		for _, start := range []int32{0, -40, 7, math.MinInt32, math.MaxInt32 - 60}[quick.FullOrShort(0, 3):] {
			rng := rand.New(rand.NewPCG(uint64(start), 1))
			w := NewWatermarkList(start, kit.ManualSweepOptions)
			kit.MustSetQuorum(t, w, q)
			var outs kit.Recorder[int32]
			for i := int32(60); i > 0; i-- {
				kit.ParkAt(t, w, outs.Record, start+i)
			}
			match := map[PeerID]int32{}
			for range quick.FullOrShort(300, 40) {
				peer, at := q.Members()[rng.IntN(len(q.Members()))], rng.Int32N(61)
				watermark := w.Watermark()
				result := w.Ack(start+at, peer)
				match[peer] = max(match[peer], at)
				committed := start + int32(q.CommittedIndex(func(p PeerID) uint64 { return uint64(match[p]) }))
				if committed != w.Watermark() || committed > watermark != (result == AckDecided) {
					t.Fatalf("quorum %v, start %d, acked offsets %v: unexpected result %v or watermark %d", q, start, match, result, w.Watermark())
				}
			}
			for i, key := range outs.Keys() {
				require.Equal(t, start+1+int32(i), key)
			}
			require.Len(t, outs.Keys(), int(w.Watermark()-start))
		}
	}
}

// ackInterleaved makes each peer ack the indexes in acks, and checks every result. The order
// argument says which peer sends its next ack at each step.
func ackInterleaved(t *testing.T, q Quorum, acks []uint64, order []PeerID) {
	w := NewWatermarkList[uint64](0, kit.ManualSweepOptions)
	_, _ = w.SetQuorum(q, nil)
	var done []uint64
	record := func(out Outcome[uint64]) { done = append(done, out.Key) }
	for i := range uint64(6) {
		_ = w.Add(6-i, record)
	}
	var sent [4]int
	match := map[PeerID]uint64{}
	for _, peer := range order {
		index := acks[sent[peer]]
		sent[peer]++
		known, watermark := match[peer], w.Watermark()
		match[peer] = max(known, index)
		committed := q.CommittedIndex(func(p PeerID) uint64 { return match[p] })
		want := AckCounted
		switch {
		case index <= known:
			want = AckDuplicate
		case committed > watermark:
			want = AckDecided
		}
		if got := w.Ack(index, peer); got != want || w.Watermark() != committed {
			t.Fatalf("%v, acks by %v: ack %d of %d is %v, want %v; watermark %d, want %d", q, order, index, peer, got, want, w.Watermark(), committed)
		}
	}
	if !slices.Equal(done, []uint64{1, 2, 3, 4, 5}) || w.Len() != 1 {
		t.Fatalf("%v, acks by %v: completed %v", q, order, done)
	}
}

// Each of three peers acks the indexes 3, 2, 5 and 4, in that order.
func TestWatermarkAck_IsCumulativeInEveryInterleaving(t *testing.T) {
	acks := []uint64{3, 2, 5, 4}
	for _, q := range []Quorum{kit.MajorityOf3, All(1, 2, 3), AtLeast(1, 1, 2, 3), Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1})} {
		var order []PeerID
		rng := rand.New(rand.NewPCG(1, 2))
		var walk func(left [4]int)
		walk = func(left [4]int) {
			switch {
			case len(order) == 12:
				ackInterleaved(t, q, acks, order)
			case len(order) >= 6 && len(order) <= 10 && quick.Enabled() && rng.IntN(4) > 0:
				return // a quick run samples about one interleaving in 1,000
			}
			for peer := PeerID(1); peer <= 3; peer++ {
				if left[peer] > 0 {
					left[peer]--
					order = append(order, peer)
					walk(left)
					order = order[:len(order)-1]
					left[peer]++
				}
			}
		}
		walk([4]int{0, 4, 4, 4})
	}
}

func TestBeginTerm_ForgetsAcksAndCommitsOnlyFromTheTermsFirstIndex(t *testing.T) {
	w := NewWatermarkList(10, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, outs.Record, 12, 15, 20)
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	w.Ack(20, 1)
	w.BeginTerm(15)
	requireMatchIndexes(t, w, nil, 1)
	assert.Equal(t, 3, w.Len(), "BeginTerm must not end parked requests")
	assert.Equal(t, AckCounted, w.Ack(20, 2))
	assert.Equal(t, AckCounted, w.Ack(14, 1), "a majority must not commit 14, which is from an earlier term")
	assert.Equal(t, 10, w.Watermark())
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(15, 3), "a majority must commit 15, the term's first index")
	assert.Equal(t, []int{12, 15}, outs.Keys())

	// SetQuorum neither restores the forgotten acks, nor commits an index of an earlier term.
	w.BeginTerm(20)
	assert.Zero(t, kit.MustSetQuorum(t, w, All(2)))
	assert.Equal(t, AckCounted, w.Ack(19, 2))
	assert.Zero(t, kit.MustSetQuorum(t, w, AtLeast(1, 1, 2)))
	assert.Equal(t, 15, w.Watermark())

	// The latest BeginTerm applies, even if its first index is lower.
	w.BeginTerm(17)
	assert.Equal(t, AckCounted, w.Ack(16, 2))
	assert.Equal(t, AckDecided, w.Ack(17, 2))
	w.BeginTerm(math.MinInt)
	assert.Equal(t, AckDecided, w.Ack(18, 2))

	// Advance may move the watermark to an index of an earlier term.
	w.BeginTerm(1000)
	assert.Equal(t, 1, w.Advance(20))
	assert.Equal(t, []int{12, 15, 20}, outs.Keys())
	kit.CheckWatermarkList(t, w)

	w = NewWatermarkList(0, kit.ManualSweepOptions)
	w.BeginTerm(5) // applies even though the list has no quorum yet
	kit.MustSetQuorum(t, w, All(1))
	assert.Equal(t, AckCounted, w.Ack(4, 1))
	assert.Zero(t, w.Watermark())
	assert.Equal(t, AckDecided, w.Ack(5, 1))
	assert.Equal(t, 5, w.Watermark())
}

// The watermark never falls, so a faulty ack that moved it too far could not be undone.
func TestAppended_AcksBeyondTheLogDoNotCount(t *testing.T) {
	w := NewWatermarkList(0, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	kit.ParkAt(t, w, outs.Record, 5, 10)
	w.Appended(10)
	for range 2 {
		require.Equal(t, AckBeyond, kit.AckAt(w, 1<<30, 1, 2))
		require.Equal(t, AckBeyond, w.Ack(11, 3))
	}
	require.Equal(t, AckNotMember, w.Ack(11, 4), "AckNotMember must take precedence over AckBeyond")
	requireMatchIndexes(t, w, nil, 1, 2, 3)
	require.Zero(t, w.Watermark())
	require.EqualValues(t, 6, w.Stats().AcksBeyond)
	require.Empty(t, outs.Keys())
	require.Equal(t, AckDecided, kit.AckAt(w, 10, 1, 3), "acks of the log's last index must count")
	require.Len(t, outs.Take(), 2)
	kit.ParkAt(t, w, outs.Record, 11)
	require.Equal(t, 1, w.Len(), "the ignored acks must not complete index 11")
	kit.CheckWatermarkList(t, w)
}

func TestAppended_LimitsAcksAsTheEndOfTheLogMoves(t *testing.T) {
	w, outs := NewWatermarkList(0, kit.ManualSweepOptions), kit.Recorder[int]{}
	kit.MustSetQuorum(t, w, All(1, 2))
	w.Ack(30, 1)
	w.Appended(20) // lowers the earlier ack of 30 to the end of the log
	requireMatchIndexes(t, w, map[PeerID]int{1: 20}, 2)
	w.Appended(40)
	require.Equal(t, AckCounted, w.Ack(35, 1))
	w.Appended(50)
	requireMatchIndexes(t, w, map[PeerID]int{1: 35}, 2)
	w.Appended(25)
	requireMatchIndexes(t, w, map[PeerID]int{1: 25}, 2)
	require.Equal(t, AckBeyond, w.Ack(26, 2))
	require.Equal(t, AckDecided, w.Ack(25, 2))

	// The end of the log is never below the watermark, even after Advance.
	w.Appended(3)
	requireMatchIndexes(t, w, map[PeerID]int{1: 25, 2: 25})
	require.Equal(t, AckBeyond, w.Ack(26, 1))
	w.Advance(40)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(40, 1), w.Ack(41, 1)})
	requireErrBehind(t, w, All(1, 2, 3), map[PeerID]int{3: 41}, "3")
	n, err := w.SetQuorum(All(1, 2, 3), map[PeerID]int{3: 40, 2: 99})
	require.NoError(t, err)
	require.Zero(t, n)

	// Truncate lowers the end of the log, but never raises it.
	w.Appended(60)
	kit.ParkAt(t, w, outs.Record, 45, 55)
	_, err = w.Truncate(50, nil)
	require.NoError(t, err)
	require.Equal(t, 55, outs.TakeOne(t).Key)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(49, 1), w.Ack(50, 1)})
	_, err = w.Truncate(100, nil)
	require.NoError(t, err)
	require.Equal(t, AckBeyond, w.Ack(50, 1))
	w.Appended(50)
	require.Equal(t, AckCounted, w.Ack(50, 1), "the same ack must count once the index is reused")

	// The end of the log limits neither Add nor Advance. BeginTerm lifts the limit on acks until
	// the next Appended.
	kit.ParkAt(t, w, outs.Record, 500)
	w.BeginTerm(51)
	require.Equal(t, AckCounted, w.Ack(1000, 1))
	w.Appended(70)
	require.Equal(t, AckBeyond, w.Ack(71, 2))
	requireMatchIndexes(t, w, map[PeerID]int{1: 70}, 2, 3)
	require.Equal(t, 2, w.Advance(500))
	kit.CheckWatermarkList(t, w)

	// If Appended was never called, Truncate does not limit later acks.
	w = NewWatermarkList(0, kit.ManualSweepOptions)
	kit.MustSetQuorum(t, w, All(1))
	_, err = w.Truncate(5, nil)
	require.NoError(t, err)
	require.Equal(t, AckDecided, w.Ack(9, 1))
}

func TestAppended_RequestWhoseAckCameTooEarlyWaitsForALaterAck(t *testing.T) {
	list := NewWatermarkList(0, Options{Timeout: Forever})
	list.Appended(0)
	_, err := list.SetQuorum(All(1), nil)
	require.NoError(t, err)
	require.NoError(t, list.Add(1, func(Outcome[int]) {}))
	require.Equal(t, AckBeyond, list.Ack(1, 1))
	list.Appended(1)
	require.Equal(t, 1, list.Len())
	require.Equal(t, AckDecided, list.Ack(1, 1))
	require.Zero(t, list.Len())
}

func TestClose_AckAndAdvanceStillMoveTheWatermark(t *testing.T) {
	list := NewWatermarkList(0, Options{})
	_, err := list.SetQuorum(All(1), nil)
	require.NoError(t, err)
	require.NoError(t, list.Close())
	list.Ack(1, 1)
	require.Equal(t, 1, list.Watermark())
	list.Advance(2)
	require.Equal(t, 2, list.Watermark())
}

// Peer 1 reports 5 and then falls back to 2, before peer 2 reports 5.
func TestAdvance_WithCommittedIndexCountsOnlyThePeersLatestIndexes(t *testing.T) {
	acked, advanced := NewWatermarkList(uint64(0), Options{}), NewWatermarkList(uint64(0), Options{})
	kit.MustSetQuorum(t, acked, kit.MajorityOf3)
	acked.Appended(5)
	latest := map[PeerID]uint64{}
	report := func(peer PeerID, index uint64) {
		acked.Ack(index, peer)
		latest[peer] = index
		advanced.Advance(kit.MajorityOf3.CommittedIndex(func(peer PeerID) uint64 { return latest[peer] }))
	}
	report(1, 5)
	report(1, 2)
	report(2, 5)
	require.EqualValues(t, 5, acked.Watermark(), "Ack never lowers a peer's index")
	require.EqualValues(t, 2, advanced.Watermark())
	report(3, 5)
	require.EqualValues(t, 5, advanced.Watermark())
}
