package rules

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func checkFailFuncUsesASnapshot(t *testing.T, l *WaitingList[int]) {
	t.Helper()
	var outs kit.Recorder[int]
	for i := range 200 {
		require.NoError(t, l.Add(i, Majority(1), outs.Record))
	}
	matchCalls := map[int]int{}
	n := l.FailFunc(func(key int) bool {
		matchCalls[key]++
		if key%10 == 0 {
			l.Ack(key, 1) // ends the entry before FailFunc can fail it
			require.NoError(t, l.Add(key, Majority(1), func(Outcome[int]) { t.Error("FailFunc ended an entry that was added after its snapshot") }))
			require.NoError(t, l.Add(1000+key, Majority(1), kit.Ignore))
		}
		return key%2 == 0
	}, nil)
	require.Equal(t, 80, n, "FailFunc must end the 100 even keys, except the 20 that were acked")
	require.Len(t, matchCalls, 200)
	for key, times := range matchCalls {
		require.Less(t, key, 200)
		require.Equal(t, 1, times)
	}
	ends := map[End]int{}
	for _, out := range outs.Take() {
		ends[out.End]++
		if out.End == EndFailed {
			require.ErrorIs(t, out.Err, ErrNoReason)
		}
	}
	require.Equal(t, map[End]int{EndReached: 20, EndFailed: 80}, ends)
	require.Equal(t, 100+20+20, l.Len())
	kit.CheckCounters(t, l)
}

func TestFailFunc_CallsMatchOncePerEntryAndIgnoresNewEntries(t *testing.T) {
	for _, shards := range []int{0, 1} {
		checkFailFuncUsesASnapshot(t, New[int](Options{ManualSweep: true, Shards: shards}))
	}
}

func TestFailFunc_EndsNothingIfMatchPanicsOrExits(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for i := range 100 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore))
	}
	for name, leave := range map[string]func(){"panic": func() { panic("predicate") }, "exit": runtime.Goexit} {
		matchCalls := 0
		how, _ := kit.TerminationOf(func() {
			l.FailFunc(func(int) bool {
				if matchCalls++; matchCalls == 60 {
					leave()
				}
				return true
			}, nil)
		})
		require.NotEqual(t, kit.Returns, how)
		require.Equal(t, 100, l.Len(), name)
		require.Zero(t, l.Stats().CallbackPanics, "a panic in match must not count as a callback panic")
		kit.CheckCounters(t, l)
	}
	require.Zero(t, l.FailFunc(func(int) bool { return false }, nil))
	require.Equal(t, 100, l.FailFunc(func(int) bool { return true }, nil))
}

// The match function completes the entry, so the entry is no longer parked when FailFunc tries to
// end it.
func TestFailFunc_SkipsAnEntryThatHasStartedSettling(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var outs kit.Recorder[int]
	settled := 0
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, OnSettled(time.Hour, func(Tally) { settled++ })))
	require.Zero(t, l.FailFunc(func(key int) bool { return l.Complete(key, nil) }, nil))
	require.Equal(t, EndCompleted, outs.TakeOne(t).End)
	require.Equal(t, 1, l.Stats().Settling)
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
	require.Equal(t, 1, settled)
}
