package rules

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// The mark must be the commit index of the rule, counted from start, for any history of acks.
func TestAck_CountsInEveryKindOfRuleFromEveryStart(t *testing.T) {
	for _, q := range []Quorum{
		OfThree, All(1, 2, 3), AtLeast(1, 1, 2, 3), Majority(0), AtLeast(2, 1, 2, 3, 4, 5),
		Weighted(3, map[PeerID]uint64{1: 1, 2: 1, 3: 2, 4: 0}),
		AllOf(OfThree, Majority(4)), AllOf(OfThree, Majority(3, 4, 5)),
		AtLeastOf(2, Majority(1, 2), Majority(3, 4), All(5)), Answered(OfThree), AtLeast(40, Span(1, 70)...),
	} {
		for _, start := range []int32{0, -40, 7, math.MinInt32, math.MaxInt32 - 60}[Sized(0, 3):] {
			rng := rand.New(rand.NewPCG(uint64(start), 1))
			w := NewWatermarkList(start, Unswept)
			SetRule(t, w, q)
			var outs Outcomes[int32]
			for i := int32(60); i > 0; i-- {
				ParkAt(t, w, outs.Note, start+i)
			}
			match := map[PeerID]int32{}
			for range Sized(300, 40) {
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

// Each of three peers acks 3, 2, 5, 4, in every interleaving.
func TestAck_OfCumulativeIndexesInAnyInterleaving(t *testing.T) {
	acks := []uint64{3, 2, 5, 4}
	for _, q := range []Quorum{OfThree, All(1, 2, 3), AtLeast(1, 1, 2, 3), Weighted(3, map[PeerID]uint64{1: 2, 2: 1, 3: 1})} {
		var order []PeerID
		rng := rand.New(rand.NewPCG(1, 2))
		var walk func(left [4]int)
		walk = func(left [4]int) {
			switch {
			case len(order) == 12:
				ackInterleaved(t, q, acks, order)
			case len(order) >= 6 && len(order) <= 10 && Quick() && rng.IntN(4) > 0:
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

func ackInterleaved(t *testing.T, q Quorum, acks []uint64, order []PeerID) {
	w := NewWatermarkList[uint64](0, Unswept)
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

func TestJoint_NeitherHalfMovesTheMarkAlone(t *testing.T) {
	w := NewWatermarkList[uint32](0, Unswept)
	var outs Outcomes[uint32]
	ParkAt(t, w, outs.Note, 1, 2)
	SetRule(t, w, AllOf(OfThree, Majority(4)))
	assert.Equal(t, AckCounted, AckAt(w, 2, 1, 2))
	assert.Equal(t, AckCounted, w.Ack(2, 3))
	assert.Empty(t, outs.Keys())
	assert.Equal(t, AckDecided, w.Ack(1, 4))
	assert.Equal(t, []uint32{1}, outs.Keys())
	assert.Equal(t, 1, SetRule(t, w, All(1)), "with the new half gone")

	w = NewWatermarkList[uint32](0, Unswept)
	SetRule(t, w, AllOf(OfThree, Majority(3, 4, 5)))
	assert.Equal(t, AckCounted, AckAt(w, 9, 4, 5))
	assert.Equal(t, AckCounted, w.Ack(9, 1))
	assert.Equal(t, AckDecided, w.Ack(8, 3), "one answer, counted in both halves")
	assert.EqualValues(t, 8, w.Watermark())
}

func TestTruncate_LeavesItsIndexesToTheNextLeader(t *testing.T) {
	w := NewWatermarkList[uint64](0, Unswept)
	var first, second Outcomes[uint64]
	cause := errors.New("another leader")
	ParkAt(t, w, first.Note, 7)
	n, err := w.Truncate(7, cause)
	require.NoError(t, err)
	assert.Equal(t, 1, n)
	out := first.One(t)
	assert.Equal(t, EndTruncated, out.End)
	require.ErrorIs(t, out.Err, ErrTruncated)
	require.ErrorIs(t, out.Err, cause)
	require.NotErrorIs(t, out.Err, ErrNotParked)
	ParkAt(t, w, second.Note, 7)
	assert.Equal(t, 1, w.Advance(7))
	assert.Equal(t, EndReached, second.One(t).End)
	assert.Empty(t, first.Take())
	Audit(t, w)
}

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

// integerEnds runs at the ends of the range of a type of index.
func integerEnds[I Integer](t *testing.T, lowest, highest I) {
	t.Run("from "+strconv.FormatInt(int64(lowest), 10), func(t *testing.T) {
		var outs Outcomes[I]
		w := NewWatermarkList(lowest, Unswept)
		require.Equal(t, lowest, w.Watermark())
		ParkAt(t, w, outs.Note, lowest)
		require.Equal(t, EndReached, outs.One(t).End, "all up to start is reached")

		middle := lowest/2 + highest/2
		ParkAt(t, w, outs.Note, highest, middle, lowest+1, highest-1, middle+1, highest, lowest+2, 1)
		require.Equal(t, 8, w.Len())
		require.Equal(t, AckNotMember, w.Ack(highest, 0))
		SetRule(t, w, All(0))
		_, known := w.Match(0)
		require.False(t, known)
		ParkAt(t, w, outs.Note, lowest)
		require.Empty(t, slices.Collect(outs.One(t).Tally.Acked()), "nobody has acked, not even the lowest index")
		require.Equal(t, AckCounted, w.Ack(lowest, 0), "a first ack below the mark is counted")
		match, known := w.Match(0)
		require.True(t, known)
		require.Equal(t, lowest, match)
		require.Equal(t, AckDuplicate, w.Ack(lowest, 0))

		_, err := w.Truncate(lowest, nil)
		require.ErrorIs(t, err, ErrBelowWatermark)
		w.Appended(lowest)
		require.Equal(t, []AckResult{AckBeyond, AckBeyond}, []AckResult{w.Ack(lowest+1, 0), w.Ack(highest, 0)})
		w.Appended(lowest + 1)
		require.Equal(t, AckBeyond, w.Ack(highest, 0))
		require.Equal(t, AckDecided, w.Ack(lowest+1, 0))
		require.Equal(t, lowest+1, w.Watermark())
		w.Appended(highest)
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: lowest})
		require.ErrorIs(t, err, ErrBehind)
		cut := len(outs.Keys())
		for _, key := range outs.Keys() {
			require.LessOrEqual(t, key, lowest+1)
		}
		n, err := w.Truncate(highest, nil)
		require.NoError(t, err)
		require.Equal(t, 2, n)
		require.Equal(t, AckBeyond, w.Ack(highest, 0))
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: highest})
		require.ErrorIs(t, err, ErrBehind)
		w.Appended(highest)
		_, err = w.SetQuorum(All(0, 1), map[PeerID]I{1: highest})
		require.NoError(t, err)
		SetRule(t, w, All(0))
		ParkAt(t, w, outs.Note, highest)
		outs.Take()

		require.Equal(t, AckDecided, w.Ack(highest, 0))
		require.True(t, slices.IsSorted(outs.Keys()), "%v", outs.Keys())
		require.Len(t, outs.Keys(), 7-cut)
		require.Equal(t, highest, w.Watermark())
		match, _ = w.Match(0)
		require.Equal(t, highest, match)
		require.Zero(t, w.Advance(lowest))
		require.Zero(t, w.Advance(highest))
		_, err = w.Truncate(highest, nil)
		require.ErrorIs(t, err, ErrBelowWatermark)
		w.Appended(lowest)
		w.BeginTerm(highest)
		require.Equal(t, AckCounted, w.Ack(highest, 0))
		outs.Take()
		ParkAt(t, w, outs.Note, lowest, highest, middle)
		require.Len(t, outs.Take(), 3)
		Audit(t, w)

		w = NewWatermarkList(highest, Unswept)
		require.Equal(t, highest, w.Watermark())
		ParkAt(t, w, outs.Note, highest, lowest)
		require.Len(t, outs.Take(), 2)
	})
}

type offset int32

func TestInteger_EndsOfEachType(t *testing.T) {
	integerEnds[int](t, math.MinInt, math.MaxInt)
	integerEnds[int32](t, math.MinInt32, math.MaxInt32)
	integerEnds[int64](t, math.MinInt64, math.MaxInt64)
	integerEnds[uint](t, 0, math.MaxUint)
	integerEnds[uint32](t, 0, math.MaxUint32)
	integerEnds[uint64](t, 0, math.MaxUint64)
	integerEnds[offset](t, math.MinInt32, math.MaxInt32)
	integerEnds(t, -5, 300)
	integerEnds[offset](t, -1, 100)
}

func TestInteger_NegativeStartIsReached(t *testing.T) {
	w := NewWatermarkList[int32](-3, Unswept)
	var outs Outcomes[int32]
	ParkAt(t, w, outs.Note, -3, -4, math.MinInt32)
	assert.Len(t, outs.Take(), 3)
	ParkAt(t, w, outs.Note, 0, -2, 1, -1)
	assert.Empty(t, outs.Keys())
	assert.Equal(t, 2, w.Advance(-1))
	SetRule(t, w, All(1))
	assert.Equal(t, AckCounted, w.Ack(-7, 1))
	assert.Equal(t, AckDecided, w.Ack(0, 1))
	_, err := w.SetQuorum(All(1, 2), map[PeerID]int32{2: -7})
	require.ErrorIs(t, err, ErrBehind)
	w.Appended(-100)
	assert.Equal(t, AckBeyond, w.Ack(1, 1))
	w.Advance(7)
	assert.Equal(t, []int32{-2, -1, 0, 1}, outs.Keys())
}
