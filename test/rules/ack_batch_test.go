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

func TestAckBatch_CountsRepeatedAndUnknownKeysInStats(t *testing.T) {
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
	require.EqualValues(t, 4, st.AcksDuplicate-before.AcksDuplicate, "key 0 is repeated twice, and keys 1 and 50 once each")
	require.EqualValues(t, 2, st.AcksUnknown-before.AcksUnknown, "the unknown key 99 occurs twice")
	require.EqualValues(t, 1, st.AcksNotMember-before.AcksNotMember, "peer 2 is not in the quorum of key 51")
	require.Equal(t, []int{0, 1, 2}, slices.Sorted(slices.Values(outs.Keys())))
	for _, out := range outs.Take() {
		require.Equal(t, EndReached, out.End)
		peer, ok := out.Tally.Decider()
		require.True(t, ok)
		require.Equal(t, PeerID(2), peer)
	}
	require.Zero(t, l.AckBatch(nil, 2))
	require.Zero(t, l.AckBatch([]int{0}, 2), "key 0 has already ended")
	require.EqualValues(t, 3, l.Stats().AcksUnknown)
}

// Each batch contains every parked key twice, and some unknown keys.
func TestAckBatch_EndsEachRequestOnceAtAnyBatchSize(t *testing.T) {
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
			require.Equal(t, given, keys, "AckBatch must not modify the caller's slice")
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
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { t.Error("the batch also acked the entry that the callback added") }))
	}))
	require.Equal(t, 1, l.AckBatch([]int{1, 1, 1}, 1))
	require.Equal(t, 1, l.Len())
	kit.CheckCounters(t, l)
}

// Key 0 occurs twice in the batch. While AckBatch runs, another goroutine fails the entry under key
// 0 and adds a new one. The batch must not ack both entries.
func TestAckBatch_RepeatedKeyDoesNotAckAConcurrentlyAddedEntry(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	keys := make([]int, 300) // key 0, then unknown keys, then key 0 again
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
		require.NotZero(t, late+now.AcksDuplicate-before.AcksDuplicate, "both occurrences of key 0 were counted as acks")
		require.True(t, l.Fail(0, nil))
	}, func() { l.AckBatch(keys, 1) }, func() {
		l.Fail(0, nil)
		if err := l.Add(0, All(1, 2), kit.Ignore); err != nil {
			t.Error(err)
		}
	})
}

// Key 0 is first and last in the batch. Its first occurrence ends the entry, and another goroutine
// tries to settle the entry before AckBatch reaches the last occurrence.
func TestAckBatch_RepeatedKeyIsADuplicateEvenIfItsEntrySettlesConcurrently(t *testing.T) {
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
