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
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestDone_MeansThatTheListCallsNothingMore(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, Majority(1), Ignore, Timeout(time.Second)))
	require.NoError(t, l.Close())
	<-l.Done()
	clock.Advance(time.Hour)
	require.Zero(t, clock.Fired.Load())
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
				require.False(t, IsClosed(l.Done()), "%s: %s", name, fate)
				require.Equal(t, 1, l.Stats().Running)
				close(release)
				<-l.Done()
				require.Zero(t, l.Stats().Running)
			})
		}
	}
}

func TestDone_OfBothListsWaitsForCallbacksInTheQueue(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		synctest.Test(t, func(t *testing.T) {
			s := build(Options{})
			gate := make(chan struct{})
			var outs Outcomes[int]
			for key := 11; key <= 13; key++ {
				require.NoError(t, s.add(key, func(out Outcome[int]) { <-gate; outs.Note(out) }))
			}
			go s.reach(13)
			synctest.Wait()
			require.NoError(t, s.Shutdown(t.Context()), "nothing is parked, and it waits for nobody's callback")
			for range 3 {
				require.False(t, IsClosed(s.Done()))
				gate <- struct{}{}
			}
			<-s.Done()
			require.Equal(t, []int{11, 12, 13}, outs.Keys())
			s.audit(t)
		})
	})
}

func TestDone_NotInsideTheLastCallback(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) {
		require.NoError(t, l.Close())
		require.NoError(t, l.Shutdown(context.Background()))
		require.False(t, IsClosed(l.Done()))
	}))
	require.NoError(t, l.Close())
	require.True(t, IsClosed(l.Done()))
}

func TestDone_WaitsForTheSweepThatIsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{})
		for i := range 2 {
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { <-release }, Timeout(time.Second)))
		}
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.False(t, IsClosed(l.Done()))
		release <- struct{}{}
		synctest.Wait()
		require.False(t, IsClosed(l.Done()), "one more to call")
		release <- struct{}{}
		<-l.Done()
	})
}

// The callback is back, but the sweep that handed it over is not.
func TestDone_WaitsForTheSweepWhoseExecutorHasNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{Executor: func(run func()) { run(); <-release }})
		require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Second)))
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.Zero(t, l.Stats().Running)
		require.False(t, IsClosed(l.Done()))
		close(release)
		<-l.Done()
	})
}

func TestDone_WaitsForTheTimerThatHasFired(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, Ignore))
	clock.Begin()
	require.NoError(t, l.Close())
	require.False(t, IsClosed(l.Done()))
	clock.Finish()
	require.True(t, IsClosed(l.Done()))
}

// The timer has begun to fire when the list is closed.
func TestDone_WithTheTimerInFlight(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	var l *WaitingList[int]
	var called atomic.Int32
	Collide(Rounds(20_000), func() {
		called.Store(0)
		l = New[int](Options{Clock: clock, Shards: Sized(128, 4)})
		require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) { called.Add(1) }, Timeout(time.Second)))
	}, func() {
		require.EqualValues(t, 1, called.Load())
		require.True(t, IsClosed(l.Done()))
		require.Zero(t, clock.Armed())
	},
		func() { clock.Advance(time.Second) },
		func() { _ = l.Close() },
	)
}

func TestLastTwoOfAClosingListLetItBeDone(t *testing.T) {
	var list *WaitingList[int]
	var down chan error
	first, second := closely(func() { list.Ack(1, 1) }, func() { list.Ack(2, 1) })
	Collide(Rounds(10_000), func() {
		list, down = New[int](Options{ManualSweep: true, Shards: 1}), make(chan error, 1)
		for key := range 2 {
			require.NoError(t, list.Add(1+key, All(1), Ignore))
		}
		go func() { down <- list.Shutdown(t.Context()) }()
		for list.Add(3, OfThree, Ignore) == nil {
			list.Fail(3, nil)
			runtime.Gosched()
		}
	}, func() {
		require.NoError(t, <-down)
		require.True(t, IsClosed(list.Done()))
	}, first, second)
}
