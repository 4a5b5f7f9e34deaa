package rules

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestAckBatch_RepeatedAndUnknownKeys(t *testing.T) {
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for i := range 10 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, outs.Record))
		l.Ack(i, 1)
	}
	require.NoError(t, l.Add(50, All(1, 2), outs.Record))
	require.NoError(t, l.Add(51, All(8, 9), outs.Record))
	before := l.Stats()

	require.Equal(t, 3, l.AckBatch([]int{0, 1, 0, 50, 99, 2, 99, 0, 50, 51, 1}, 2))

	st := l.Stats()
	require.EqualValues(t, 4, st.AcksDuplicate-before.AcksDuplicate, "0 twice, 50 and 1")
	require.EqualValues(t, 2, st.AcksUnknown-before.AcksUnknown, "99 twice")
	require.EqualValues(t, 1, st.AcksNotMember-before.AcksNotMember, "51")
	require.Equal(t, []int{0, 1, 2}, slices.Sorted(slices.Values(outs.Keys())))
	for _, out := range outs.Take() {
		require.Equal(t, EndReached, out.End)
		peer, ok := out.Tally.Decider()
		require.True(t, ok)
		require.Equal(t, PeerID(2), peer)
	}
	require.Zero(t, l.AckBatch(nil, 2))
	require.Zero(t, l.AckBatch([]int{0}, 2), "late by now")
	require.EqualValues(t, 3, l.Stats().AcksUnknown)
}

// Each key comes twice, among unknown ones.
func TestAckBatch_OfAnySize(t *testing.T) {
	for _, n := range []int{1, 2, 63, 64, 65, 127, 128, 129, quick.FullOrShort(1000, 200), quick.FullOrShort(5000, 300), quick.FullOrShort(20_000, 600)} {
		var known, shuffled []int
		for i := range n {
			known, shuffled = append(known, i), append(shuffled, i, i, n+i)
		}
		rand.New(rand.NewPCG(kit.Seed(t), 0)).Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		farApart := slices.Concat(known, known, []int{-1, -1})
		for _, keys := range [][]int{shuffled, farApart} {
			l, called := New[int](Options{Timeout: time.Hour}), map[int]int{}
			for _, key := range known {
				require.NoError(t, l.Add(key, Majority(1), func(out Outcome[int]) { called[out.Key]++ }))
			}
			given := slices.Clone(keys)
			require.Equal(t, n, l.AckBatch(keys, 1))
			require.Equal(t, given, keys, "the slice is the caller's")
			require.Len(t, called, n)
			st := l.Stats()
			require.EqualValues(t, n, st.AcksDuplicate)
			require.EqualValues(t, len(keys)-2*n, st.AcksUnknown)
			kit.CheckCounters(t, l)
		}
	}
}

func TestAckBatch_RepeatedKeyDoesNotAckTheEntryThatACallbackAdds(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) {
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { t.Error("acked by the same batch") }))
	}))
	require.Equal(t, 1, l.AckBatch([]int{1, 1, 1}, 1))
	require.Equal(t, 1, l.Len())
	kit.CheckCounters(t, l)
}

// Another entry takes the place of the first while the batch is on its way from one occurrence of its key to the next.
func TestAckBatch_ARepeatedKeyAcksNoLaterEntry(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	keys := make([]int, 300) // 0, then keys that are unknown, then 0
	for i := range keys {
		keys[i] = i % (len(keys) - 1)
	}
	var before Stats
	kit.Race(kit.Rounds(20_000), func() {
		require.NoError(t, l.Add(0, All(1, 2), kit.Ignore))
		before = l.Stats()
	}, func() {
		now := l.Stats()
		late := now.AcksUnknown - before.AcksUnknown - uint64(len(keys)-2)
		require.NotZero(t, late+now.AcksDuplicate-before.AcksDuplicate, "both acks count")
		require.True(t, l.Fail(0, nil))
	}, func() { l.AckBatch(keys, 1) }, func() {
		l.Fail(0, nil)
		if err := l.Add(0, All(1, 2), kit.Ignore); err != nil {
			t.Error(err)
		}
	})
}

// The first of two equal keys ends its request, which settles before AckBatch comes to the second.
func TestAckBatch_ARepeatedKeyIsADuplicateAlsoIfOthersSettleItMeanwhile(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	keys := make([]int, quick.FullOrShort(50_000, 1000))
	for i := range len(keys) - 1 {
		keys[i] = i
	}
	var before Stats
	kit.Race(3, func() {
		require.NoError(t, l.Add(0, AtLeast(1, 1, 2), kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
		before = l.Stats()
	}, func() {
		require.EqualValues(t, 1, l.Stats().AcksDuplicate-before.AcksDuplicate)
		require.Zero(t, l.Stats().Settling)
	}, func() { l.AckBatch(keys, 1) }, func() {
		for l.Has(0) {
			runtime.Gosched()
		}
		l.Ack(0, 2)
	})
	kit.CheckCounters(t, l)
}
