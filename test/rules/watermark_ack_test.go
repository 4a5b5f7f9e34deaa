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

func TestAck_TellsWhatItDid(t *testing.T) {
	w := NewWatermarkList[uint64](100, kit.ManualSweepOptions)
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "there is no rule")
	kit.MustSetQuorum(t, w, External())
	assert.Equal(t, AckNotMember, w.Ack(200, 1), "an external rule has no members")
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	for _, s := range []struct {
		index uint64
		peer  PeerID
		want  AckResult
		mark  uint64
		why   string
	}{
		{50, 1, AckCounted, 100, "a first ack below the mark is counted"},
		{50, 1, AckDuplicate, 100, "known"},
		{49, 1, AckDuplicate, 100, "known, since acks are cumulative"},
		{0, 2, AckCounted, 100, "a first ack of 0 is an ack"},
		{0, 2, AckDuplicate, 100, "the second ack of 0"},
		{90, 1, AckCounted, 100, "more, though below the mark"},
		{100, 2, AckCounted, 100, "the mark itself"},
		{120, 1, AckCounted, 100, "the second highest is still the mark"},
		{120, 4, AckNotMember, 100, "a learner"},
		{math.MaxUint64, 0, AckNotMember, 100, "0 is a peer like others"},
		{110, 2, AckDecided, 110, "it moved the mark, with nothing parked"},
		{110, 2, AckDuplicate, 110, "again"},
		{110, 3, AckCounted, 110, "a first ack at the mark moves nothing"},
		{111, 3, AckDecided, 111, "two have 111"},
		{111, 2, AckCounted, 111, "the third to have 111"},
		{120, 2, AckDecided, 120, ""},
		{119, 3, AckCounted, 120, ""},
		{120, 1, AckDuplicate, 120, ""},
	} {
		assert.Equal(t, s.want, w.Ack(s.index, s.peer), "ack of %d by %d: %s", s.index, s.peer, s.why)
		assert.Equal(t, s.mark, w.Watermark(), "after ack of %d by %d", s.index, s.peer)
	}
	st := w.Stats()
	assert.Equal(t, []uint64{5, 4, 0, 0}, []uint64{st.AcksDuplicate, st.AcksNotMember, st.AcksUnknown, st.AcksBeyond})
	requireMatchIndexes(t, w, map[PeerID]uint64{1: 120, 2: 120, 3: 119}, 0, 4, math.MaxUint64)
}

func TestJoint_NeitherHalfMovesTheMarkAlone(t *testing.T) {
	w := NewWatermarkList[uint32](0, kit.ManualSweepOptions)
	var outs kit.Recorder[uint32]
	kit.ParkAt(t, w, outs.Record, 1, 2)
	kit.MustSetQuorum(t, w, AllOf(kit.MajorityOf3, Majority(4)))
	assert.Equal(t, AckCounted, kit.AckAt(w, 2, 1, 2))
	assert.Equal(t, AckCounted, w.Ack(2, 3))
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(1, 4))
	assert.Equal(t, []uint32{1}, outs.Keys())
	assert.Equal(t, 1, kit.MustSetQuorum(t, w, All(1)), "with the new half gone")

	w = NewWatermarkList[uint32](0, kit.ManualSweepOptions)
	kit.MustSetQuorum(t, w, AllOf(kit.MajorityOf3, Majority(3, 4, 5)))
	assert.Equal(t, AckCounted, kit.AckAt(w, 9, 4, 5))
	assert.Equal(t, AckCounted, w.Ack(9, 1))
	assert.Equal(t, AckDecided, w.Ack(8, 3), "one answer, counted in both halves")
	assert.EqualValues(t, 8, w.Watermark())
}

// The mark must be the commit index of the rule, counted from start, for any history of acks.
func TestAck_CountsInEveryKindOfRuleFromEveryStart(t *testing.T) {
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
				mark := w.Watermark()
				result := w.Ack(start+at, peer)
				match[peer] = max(match[peer], at)
				committed := start + int32(q.CommittedIndex(func(p PeerID) uint64 { return uint64(match[p]) }))
				if committed != w.Watermark() || committed > mark != (result == AckDecided) {
					t.Fatalf("%v from %d: %v: %v, mark %d", q, start, match, result, w.Watermark())
				}
			}
			for i, key := range outs.Keys() {
				require.Equal(t, start+1+int32(i), key)
			}
			require.Len(t, outs.Keys(), int(w.Watermark()-start))
		}
	}
}

func ackInterleaved(t *testing.T, q Quorum, acks []uint64, order []PeerID) {
	w := NewWatermarkList[uint64](0, kit.ManualSweepOptions)
	_, _ = w.SetQuorum(q, nil)
	var done []uint64
	note := func(out Outcome[uint64]) { done = append(done, out.Key) }
	for i := range uint64(6) {
		_ = w.Add(6-i, note)
	}
	var sent [4]int
	match := map[PeerID]uint64{}
	for _, peer := range order {
		index := acks[sent[peer]]
		sent[peer]++
		known, mark := match[peer], w.Watermark()
		match[peer] = max(known, index)
		committed := q.CommittedIndex(func(p PeerID) uint64 { return match[p] })
		want := AckCounted
		switch {
		case index <= known:
			want = AckDuplicate
		case committed > mark:
			want = AckDecided
		}
		if got := w.Ack(index, peer); got != want || w.Watermark() != committed {
			t.Fatalf("%v, acks by %v: ack %d of %d is %v, want %v; mark %d, want %d", q, order, index, peer, got, want, w.Watermark(), committed)
		}
	}
	if !slices.Equal(done, []uint64{1, 2, 3, 4, 5}) || w.Len() != 1 {
		t.Fatalf("%v, acks by %v: completed %v", q, order, done)
	}
}

// Each of three peers acks 3, 2, 5, 4, in every interleaving.
func TestAck_OfCumulativeIndexesInAnyInterleaving(t *testing.T) {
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
				return // a sample of about one in 1,000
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

func TestBeginTerm_OldAcksNeverAddUpWithNewOnes(t *testing.T) {
	w := NewWatermarkList(10, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, outs.Record, 12, 15, 20)
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	w.Ack(20, 1)
	w.BeginTerm(15)
	requireMatchIndexes(t, w, nil, 1)
	assert.Equal(t, 3, w.Len(), "what is parked stays")
	assert.Equal(t, AckCounted, w.Ack(20, 2))
	assert.Equal(t, AckCounted, w.Ack(14, 1), "counted as a first ack; two hold 14, but that is of an older term")
	assert.Equal(t, 10, w.Watermark())
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(15, 3), "two hold 15, which is of this term, and all below with it")
	assert.Equal(t, []int{12, 15}, outs.Keys())

	// SetQuorum does not bring back what was forgotten, nor does it commit below first.
	w.BeginTerm(20)
	assert.Zero(t, kit.MustSetQuorum(t, w, All(2)))
	assert.Equal(t, AckCounted, w.Ack(19, 2))
	assert.Zero(t, kit.MustSetQuorum(t, w, AtLeast(1, 1, 2)))
	assert.Equal(t, 15, w.Watermark())

	// The last call counts, also with a lower first.
	w.BeginTerm(17)
	assert.Equal(t, AckCounted, w.Ack(16, 2))
	assert.Equal(t, AckDecided, w.Ack(17, 2))
	w.BeginTerm(math.MinInt)
	assert.Equal(t, AckDecided, w.Ack(18, 2))

	// Advance is not restricted.
	w.BeginTerm(1000)
	assert.Equal(t, 1, w.Advance(20))
	assert.Equal(t, []int{12, 15, 20}, outs.Keys())
	kit.CheckWatermarkList(t, w)

	w = NewWatermarkList(0, kit.ManualSweepOptions)
	w.BeginTerm(5) // before the first rule
	kit.MustSetQuorum(t, w, All(1))
	assert.Equal(t, AckCounted, w.Ack(4, 1))
	assert.Zero(t, w.Watermark())
	assert.Equal(t, AckDecided, w.Ack(5, 1))
	assert.Equal(t, 5, w.Watermark())
}

// A mark that has gone too far cannot come back, so what nobody can hold is not believed.
func TestAppended_AnAckBeyondTheLogIsAMistake(t *testing.T) {
	w := NewWatermarkList(0, kit.ManualSweepOptions)
	var outs kit.Recorder[int]
	kit.MustSetQuorum(t, w, kit.MajorityOf3)
	kit.ParkAt(t, w, outs.Record, 5, 10)
	w.Appended(10)
	for range 2 {
		require.Equal(t, AckBeyond, kit.AckAt(w, 1<<30, 1, 2))
		require.Equal(t, AckBeyond, w.Ack(11, 3))
	}
	require.Equal(t, AckNotMember, w.Ack(11, 4), "a stranger is that first")
	requireMatchIndexes(t, w, nil, 1, 2, 3)
	require.Zero(t, w.Watermark())
	require.EqualValues(t, 6, w.Stats().AcksBeyond)
	require.Empty(t, outs.Keys())
	require.Equal(t, AckDecided, kit.AckAt(w, 10, 1, 3), "the end of the log itself is none")
	require.Len(t, outs.Take(), 2)
	kit.ParkAt(t, w, outs.Record, 11)
	require.Equal(t, 1, w.Len(), "10 is the mark, 11 is parked")
	kit.CheckWatermarkList(t, w)
}

func TestAppended_EndsTheLogWhereItIsCut(t *testing.T) {
	w, outs := NewWatermarkList(0, kit.ManualSweepOptions), kit.Recorder[int]{}
	kit.MustSetQuorum(t, w, All(1, 2))
	w.Ack(30, 1)
	w.Appended(20) // the first call also forgets what is beyond
	requireMatchIndexes(t, w, map[PeerID]int{1: 20}, 2)
	w.Appended(40)
	require.Equal(t, AckCounted, w.Ack(35, 1))
	w.Appended(50)
	requireMatchIndexes(t, w, map[PeerID]int{1: 35}, 2)
	w.Appended(25)
	requireMatchIndexes(t, w, map[PeerID]int{1: 25}, 2)
	require.Equal(t, AckBeyond, w.Ack(26, 2))
	require.Equal(t, AckDecided, w.Ack(25, 2))

	// It never ends below the mark, wherever that goes.
	w.Appended(3)
	requireMatchIndexes(t, w, map[PeerID]int{1: 25, 2: 25})
	require.Equal(t, AckBeyond, w.Ack(26, 1))
	w.Advance(40)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(40, 1), w.Ack(41, 1)})
	requireErrBehind(t, w, All(1, 2, 3), map[PeerID]int{3: 41}, "3")
	n, err := w.SetQuorum(All(1, 2, 3), map[PeerID]int{3: 40, 2: 99})
	require.NoError(t, err)
	require.Zero(t, n)

	// Truncate moves the end, and only down.
	w.Appended(60)
	kit.ParkAt(t, w, outs.Record, 45, 55)
	_, err = w.Truncate(50, nil)
	require.NoError(t, err)
	require.Equal(t, 55, outs.TakeOne(t).Key)
	require.Equal(t, []AckResult{AckCounted, AckBeyond}, []AckResult{w.Ack(49, 1), w.Ack(50, 1)})
	_, err = w.Truncate(100, nil)
	require.NoError(t, err)
	require.Equal(t, AckBeyond, w.Ack(50, 1))

	// Neither Add nor Advance is limited; BeginTerm lifts the limit until the next call.
	kit.ParkAt(t, w, outs.Record, 500)
	w.BeginTerm(51)
	require.Equal(t, AckCounted, w.Ack(1000, 1))
	w.Appended(70)
	require.Equal(t, AckBeyond, w.Ack(71, 2))
	requireMatchIndexes(t, w, map[PeerID]int{1: 70}, 2, 3)
	require.Equal(t, 2, w.Advance(500))
	kit.CheckWatermarkList(t, w)

	w = NewWatermarkList(0, kit.ManualSweepOptions) // one that was not told is not limited by Truncate
	kit.MustSetQuorum(t, w, All(1))
	_, err = w.Truncate(5, nil)
	require.NoError(t, err)
	require.Equal(t, AckDecided, w.Ack(9, 1))
}
