package rules

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func askForEach(t *testing.T, l *WaitingList[int]) {
	t.Helper()
	var outs kit.Recorder[int]
	for i := range 200 {
		require.NoError(t, l.Add(i, Majority(1), outs.Record))
	}
	asked := map[int]int{}
	n := l.FailFunc(func(key int) bool {
		asked[key]++
		if key%10 == 0 {
			l.Ack(key, 1) // ends it: it is not there to be failed any more
			require.NoError(t, l.Add(key, Majority(1), func(Outcome[int]) { t.Error("added after the question") }))
			require.NoError(t, l.Add(1000+key, Majority(1), kit.Ignore))
		}
		return key%2 == 0
	}, nil)
	require.Equal(t, 80, n, "the even ones but for the twenty that had ended")
	require.Len(t, asked, 200)
	for key, times := range asked {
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

func TestFailFunc_AsksOnceForEachEntryParkedAtTheCall(t *testing.T) {
	for _, shards := range []int{0, 1} {
		askForEach(t, New[int](Options{ManualSweep: true, Shards: shards}))
	}
}

func TestFailFunc_PredicateThatDoesNotReturnEndsNothing(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	defer l.Close()
	for i := range 100 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore))
	}
	for name, leave := range map[string]func(){"panic": func() { panic("predicate") }, "exit": runtime.Goexit} {
		asked := 0
		how, _ := kit.TerminationOf(func() {
			l.FailFunc(func(int) bool {
				if asked++; asked == 60 {
					leave()
				}
				return true
			}, nil)
		})
		require.NotEqual(t, kit.Returns, how)
		require.Equal(t, 100, l.Len(), name)
		require.Zero(t, l.Stats().CallbackPanics, "a predicate is no callback")
		kit.CheckCounters(t, l)
	}
	require.Zero(t, l.FailFunc(func(int) bool { return false }, nil))
	require.Equal(t, 100, l.FailFunc(func(int) bool { return true }, nil))
}

// The predicate itself ends the entry, which then settles: it is no longer parked, and cannot fail.
func TestFailFunc_LeavesWhatSettlesByThen(t *testing.T) {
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
