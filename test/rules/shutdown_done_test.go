package rules

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestDone_MeansThatTheListCallsNothingMore(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore, Timeout(time.Second)))
	require.NoError(t, l.Close())
	<-l.Done()
	clock.Advance(time.Hour)
	require.Zero(t, clock.TimersFired.Load())
	require.Zero(t, clock.Armed())
}

func TestDone_WaitsForCallbacksThatHaveBegun(t *testing.T) {
	for name, end := range map[string]func(l *WaitingList[int]){
		"Ack":     func(l *WaitingList[int]) { l.Ack(1, 1) },
		"FailAll": func(l *WaitingList[int]) { l.FailAll(nil) },
	} {
		for fate, leave := range map[string]func(){"returns": func() {}, "exits": runtime.Goexit, "panics": func() { panic("callback") }} {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{OnPanic: func(_, _ any, _ []byte) {}})
				release := make(chan struct{})
				require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { <-release; leave() }))
				go end(l)
				synctest.Wait()
				require.NoError(t, l.Shutdown(context.Background()), "nothing is parked")
				require.NoError(t, l.Close())
				synctest.Wait()
				require.False(t, kit.IsClosed(l.Done()), "%s: %s", name, fate)
				require.Equal(t, 1, l.Stats().Running)
				close(release)
				<-l.Done()
				require.Zero(t, l.Stats().Running)
			})
		}
	}
}

func TestDone_OfBothListsWaitsForCallbacksInTheQueue(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			s := build(Options{})
			gate := make(chan struct{})
			var outs kit.Recorder[int]
			for key := 11; key <= 13; key++ {
				require.NoError(t, s.add(key, func(out Outcome[int]) { <-gate; outs.Record(out) }))
			}
			go s.reachUpTo(13)
			synctest.Wait()
			require.NoError(t, s.Shutdown(t.Context()), "nothing is parked, and it waits for nobody's callback")
			for range 3 {
				require.False(t, kit.IsClosed(s.Done()))
				gate <- struct{}{}
			}
			<-s.Done()
			require.Equal(t, []int{11, 12, 13}, outs.Keys())
			s.checkIdle(t)
		})
	})
}

func TestDone_NotInsideTheLastCallback(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) {
		require.NoError(t, l.Close())
		require.NoError(t, l.Shutdown(context.Background()))
		require.False(t, kit.IsClosed(l.Done()))
	}))
	require.NoError(t, l.Close())
	require.True(t, kit.IsClosed(l.Done()))
}

func TestDone_WaitsForTheSweepThatIsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{})
		for i := range 2 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) { <-release }, Timeout(time.Second)))
		}
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.False(t, kit.IsClosed(l.Done()))
		release <- struct{}{}
		synctest.Wait()
		require.False(t, kit.IsClosed(l.Done()), "one more to call")
		release <- struct{}{}
		<-l.Done()
	})
}

// The callback is back, but the sweep that handed it over is not.
func TestDone_WaitsForTheSweepWhoseExecutorHasNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{Executor: func(run func()) { run(); <-release }})
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Second)))
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.Zero(t, l.Stats().Running)
		require.False(t, kit.IsClosed(l.Done()))
		close(release)
		<-l.Done()
	})
}

func TestDone_WaitsForTheTimerThatHasFired(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	clock.ExpireTimer()
	require.NoError(t, l.Close())
	require.False(t, kit.IsClosed(l.Done()))
	clock.RunTimerFunc()
	require.True(t, kit.IsClosed(l.Done()))
}

// The timer has begun to fire when the list is closed.
func TestDone_WithTheTimerInFlight(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	var l *WaitingList[int]
	var called atomic.Int32
	kit.Race(kit.Rounds(20_000), func() {
		called.Store(0)
		l = New[int](Options{Clock: clock, Shards: quick.FullOrShort(128, 4)})
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { called.Add(1) }, Timeout(time.Second)))
	}, func() {
		require.EqualValues(t, 1, called.Load())
		require.True(t, kit.IsClosed(l.Done()))
		require.Zero(t, clock.Armed())
	},
		func() { clock.Advance(time.Second) },
		func() { _ = l.Close() },
	)
}

func TestLastTwoOfAClosingListLetItBeDone(t *testing.T) {
	var list *WaitingList[int]
	var down chan error
	first, second := alignRacers(func() { list.Ack(1, 1) }, func() { list.Ack(2, 1) })
	kit.Race(kit.Rounds(10_000), func() {
		list, down = New[int](Options{ManualSweep: true, Shards: 1}), make(chan error, 1)
		for key := range 2 {
			require.NoError(t, list.Add(1+key, All(1), kit.Ignore))
		}
		go func() { down <- list.Shutdown(t.Context()) }()
		for list.Add(3, kit.MajorityOf3, kit.Ignore) == nil {
			list.Fail(3, nil)
			runtime.Gosched()
		}
	}, func() {
		require.NoError(t, <-down)
		require.True(t, kit.IsClosed(list.Done()))
	}, first, second)
}
