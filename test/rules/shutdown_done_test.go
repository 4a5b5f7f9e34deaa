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

func TestDone_NoTimerFiresAfterDoneIsClosed(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore, Timeout(time.Second)))
	require.NoError(t, l.Close())
	<-l.Done()
	clock.Advance(time.Hour)
	require.Zero(t, clock.TimersFired.Load())
	require.Zero(t, clock.Armed())
}

func TestDone_WaitsForRunningCallbacks(t *testing.T) {
	for name, end := range map[string]func(l *WaitingList[int]){
		"Ack":     func(l *WaitingList[int]) { l.Ack(1, 1) },
		"FailAll": func(l *WaitingList[int]) { l.FailAll(nil) },
	} {
		for termination, terminate := range map[string]func(){"returns": func() {}, "exits": runtime.Goexit, "panics": func() { panic("callback") }} {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{OnPanic: func(_, _ any, _ []byte) {}})
				release := make(chan struct{})
				require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { <-release; terminate() }))
				go end(l)
				synctest.Wait()
				require.NoError(t, l.Shutdown(context.Background()), "Shutdown must not wait for a running callback")
				require.NoError(t, l.Close())
				synctest.Wait()
				require.False(t, kit.IsClosed(l.Done()), "%s: Done must wait for a callback that %s", name, termination)
				require.Equal(t, 1, l.Stats().Running)
				close(release)
				<-l.Done()
				require.Zero(t, l.Stats().Running)
			})
		}
	}
}

func TestDone_WaitsForCallbacksThatHaveNotStarted(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			f := build(Options{})
			gate := make(chan struct{})
			var outs kit.Recorder[int]
			for key := 11; key <= 13; key++ {
				require.NoError(t, f.add(key, func(out Outcome[int]) { <-gate; outs.Record(out) }))
			}
			go f.reachUpTo(13)
			synctest.Wait()
			require.NoError(t, f.Shutdown(t.Context()), "Shutdown must not wait for callbacks on other goroutines")
			for range 3 {
				require.False(t, kit.IsClosed(f.Done()))
				gate <- struct{}{}
			}
			<-f.Done()
			require.Equal(t, []int{11, 12, 13}, outs.Keys())
			f.checkIdle(t)
		})
	})
}

func TestDone_StaysOpenDuringTheLastCallback(t *testing.T) {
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
		require.False(t, kit.IsClosed(l.Done()), "Done must wait for the second callback")
		release <- struct{}{}
		<-l.Done()
	})
}

// The callback has returned, but the sweep is still blocked in its call of the Executor.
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

func TestDone_WaitsForASweepWhoseTimerHasAlreadyFired(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	clock.ExpireTimer()
	require.NoError(t, l.Close())
	require.False(t, kit.IsClosed(l.Done()))
	clock.RunTimerFunc()
	require.True(t, kit.IsClosed(l.Done()))
}

func TestDone_IsClosedWhenCloseRacesTheTimer(t *testing.T) {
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

func TestDone_IsClosedWhenTheLastTwoRequestsEndConcurrentlyDuringShutdown(t *testing.T) {
	var list *WaitingList[int]
	var shutdownErr chan error
	first, second := alignRacers(func() { list.Ack(1, 1) }, func() { list.Ack(2, 1) })
	kit.Race(kit.Rounds(10_000), func() {
		list, shutdownErr = New[int](Options{ManualSweep: true, Shards: 1}), make(chan error, 1)
		for key := range 2 {
			require.NoError(t, list.Add(1+key, All(1), kit.Ignore))
		}
		go func() { shutdownErr <- list.Shutdown(t.Context()) }()
		for list.Add(3, kit.MajorityOf3, kit.Ignore) == nil {
			list.Fail(3, nil)
			runtime.Gosched()
		}
	}, func() {
		require.NoError(t, <-shutdownErr)
		require.True(t, kit.IsClosed(list.Done()))
	}, first, second)
}
