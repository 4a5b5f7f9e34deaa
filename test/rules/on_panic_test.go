package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOnPanic_ReceivesEachPanicAndNonePropagates(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		var reports [][2]any
		f := build(Options{OnPanic: func(key, value any, stack []byte) {
			assert.Contains(t, string(stack), "PanicsWithKey")
			reports = append(reports, [2]any{key, value})
		}})
		var outs kit.Recorder[int]
		for i := range 10 {
			if i == 0 || i == 7 {
				f.park(t, 11+i, kit.PanicsWithKey)
			} else {
				f.park(t, 11+i, outs.Record)
			}
		}
		how, _ := kit.TerminationOf(func() { ending.run(f) })
		require.Equal(t, kit.Returns, how)
		require.ElementsMatch(t, [][2]any{{11, "key 11"}, {18, "key 18"}}, reports)
		require.Len(t, outs.Take(), 8)
		require.EqualValues(t, 2, f.Stats().CallbackPanics)
		f.checkIdle(t)
	})
}

func TestOnPanic_MayCallMethodsOfTheList(t *testing.T) {
	var l *WaitingList[int]
	reports := 0
	l = New[int](Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) {
		reports++
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
		require.True(t, l.Complete(1, nil))
		require.Equal(t, 1, l.FailAll(nil))
		require.NoError(t, l.Close())
		require.False(t, kit.IsClosed(l.Done()), "Done must stay open while OnPanic runs")
	}})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { panic(1) }))
	require.NoError(t, l.Add(2, Majority(1), kit.Ignore))
	require.Equal(t, AckDecided, l.Ack(1, 1))
	require.Equal(t, 1, reports)
	require.True(t, kit.IsClosed(l.Done()))
}

func TestOnPanic_OtherCallbacksRunEvenIfOnPanicPanics(t *testing.T) {
	n := quick.FullOrShort(1000, 20)
	l := New[int](Options{Timeout: time.Hour, OnPanic: func(_, value any, _ []byte) { panic(value) }})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) { called++; panic(called) }))
	}
	require.PanicsWithValue(t, 1, func() { l.FailAll(nil) })
	require.Equal(t, n, called)
	require.EqualValues(t, n, l.Stats().CallbackPanics)
}

func TestOnPanic_IsNotCalledForAPanicInTheClockOrInOnPanic(t *testing.T) {
	clock := kit.NewHookedClock()
	var reported []any
	l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}, OnPanic: func(_, value any, _ []byte) {
		reported = append(reported, value)
		panic("OnPanic")
	}})
	require.NoError(t, l.Add(1, All(1), kit.PanicsWithKey))
	require.NoError(t, l.Add(2, All(1), kit.PanicsWithKey))
	require.NoError(t, l.Add(3, All(1), kit.Ignore))
	require.PanicsWithValue(t, "OnPanic", func() { l.AckBatch([]int{1, 2}, 1) })
	clock.OnNow = func(time.Time) time.Time { panic("clock") }
	require.PanicsWithValue(t, "clock", func() { l.Ack(3, 1) })
	require.Equal(t, []any{"key 1", "key 2"}, reported)
}
