package rules

import (
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestExecutor_IsCalledOncePerCallbackWithNoLockHeld(t *testing.T) {
	for _, ending := range kit.Endings {
		var queue []func()
		var f *kit.KeyedFixture
		f = kit.NewKeyedFixture(Options{Executor: func(run func()) {
			f.Len()
			f.Ack("k", 1)
			queue = append(queue, run)
		}})
		var outs kit.Recorder[string]
		f.Park(t, "k", outs.Record)
		ending.Run(f, "k")
		require.Empty(t, outs.Take(), ending.Name)
		require.Len(t, queue, 1)
		require.Equal(t, 1, f.Stats().Running)
		for range 3 {
			queue[0]()
		}
		require.Equal(t, ending.End, outs.TakeOne(t).End)
		require.Zero(t, f.Stats().Running)
	}
}

func TestExecutor_ReceivesCallbacksInOrderAndDoneWaitsForThem(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			var runs []func()
			var f *fixture
			f = build(Options{Capacity: 4, Executor: func(run func()) {
				f.Len() // would deadlock if the list held a lock
				runs = append(runs, run)
			}})
			var outs kit.Recorder[int]
			for _, key := range []int{13, 11, 12} {
				require.NoError(t, f.add(key, outs.Record))
			}
			go func() {
				out, err := f.wait(t.Context(), 14)
				assert.NoError(t, err)
				assert.Equal(t, EndReached, out.End)
			}()
			synctest.Wait()
			require.ErrorIs(t, f.add(19, outs.Record), ErrFull)
			require.Equal(t, 4, f.reachUpTo(15))
			synctest.Wait()
			require.Len(t, runs, 3, "the Wait must not go through the Executor")
			require.Empty(t, outs.Keys())
			require.Equal(t, 3, f.Stats().Running)
			for key := range 4 {
				require.NoError(t, f.add(20+key, kit.Ignore), "a queued callback must not use capacity")
			}
			require.NoError(t, f.Close())
			require.Len(t, runs, 7)
			for _, run := range runs {
				require.False(t, kit.IsClosed(f.Done()), "Done must stay open until every callback has run")
				run()
				run() // the second call must do nothing
			}
			<-f.Done()
			require.Equal(t, []int{11, 12, 13}, outs.Keys())
			f.checkIdle(t)
		})
	})
}

func TestExecutor_WithOneWorkerRunsCallbacksInTheOrderOfTheAcks(t *testing.T) {
	var wg sync.WaitGroup
	runs := make(chan func(), 100)
	wg.Go(func() {
		for run := range runs {
			run()
		}
	})
	var outs kit.Recorder[int]
	l := New[int](Options{Timeout: time.Hour, Executor: func(run func()) { runs <- run }})
	var want []int
	for i := range 100 {
		require.NoError(t, l.Add(i, Majority(1), outs.Record))
	}
	for _, key := range rand.Perm(100) {
		want = append(want, key)
		l.Ack(key, 1)
	}
	require.NoError(t, l.Close())
	<-l.Done()
	close(runs)
	wg.Wait()
	require.Equal(t, want, outs.Keys())
}

func TestExecutor_ReceivesOnSettledAfterAllCallbacksOfTheEntryHaveRun(t *testing.T) {
	var events eventLog
	executor := new(manualExecutor)
	f := kit.NewKeyedFixture(Options{Executor: executor.submit})
	require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("first"), OnSettled(time.Hour, events.onSettled), Remind(time.Second, func(Tally) time.Duration {
		events.record("reminded")
		return 0
	})))
	require.NoError(t, f.Join("k", events.callback("leaves"), InSession(f.Session)))
	f.Clock.Advance(time.Second)
	executor.runNext()
	require.Equal(t, 1, f.Session.End(nil))
	f.Ack("k", 1)
	f.Ack("k", 2)
	f.Ack("k", 3)
	requireGauges(t, f.WaitingList, 0, 0, 3)
	require.Len(t, executor.queue, 2, "OnSettled must not be submitted before both callbacks have run")
	leaves, first := executor.queue[0], executor.queue[1]
	executor.queue = nil
	first()
	require.Empty(t, executor.queue)
	leaves()
	require.Equal(t, []string{"reminded", "first: reached", "leaves: session ended"}, events.take())
	require.Len(t, executor.queue, 1, "OnSettled must be submitted once both callbacks have run")
	requireGauges(t, f.WaitingList, 0, 0, 1)
	executor.runNext()
	first()
	leaves()
	require.Equal(t, []string{"settled: acked [1 2 3] refused [] missing []"}, events.take())
	require.Empty(t, executor.queue)
	requireGauges(t, f.WaitingList, 0, 0, 0)
}

func TestExecutor_IsUsedByAddButNotByWaitAtAReachedIndex(t *testing.T) {
	var runs []func()
	w := NewWatermarkList(10, Options{Timeout: time.Hour, Executor: func(run func()) { runs = append(runs, run) }})
	var outs kit.Recorder[int]
	kit.ParkAt(t, w, outs.Record, 10)
	require.Len(t, runs, 1, "Add must submit the callback before it returns")
	require.Empty(t, outs.Keys())
	out, err := w.Wait(t.Context(), 10)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Len(t, runs, 1, "the Wait must not go through the Executor")
	runs[0]()
	require.Equal(t, 10, outs.TakeOne(t).Key)
	kit.CheckWatermarkList(t, w)
}

func TestExecutor_ThatBlocksDoesNotKeepAFinishedCallbackInMemory(t *testing.T) {
	freed, called, release := make(chan struct{}), make(chan struct{}), make(chan struct{})
	l := New[int](Options{Timeout: time.Hour, Executor: func(run func()) {
		go func() { run(); close(called) }()
		<-release
	}})
	func() {
		payload := new([1 << 20]byte)
		runtime.AddCleanup(payload, func(struct{}) { close(freed) }, struct{}{})
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { payload[0] = 1 }))
	}()
	go l.FailAll(nil)
	<-called
	for !kit.IsClosed(freed) {
		runtime.GC()
	}
	close(release)
}

func TestExecutor_ConcurrentCallsOfRunInvokeTheCallbackOnce(t *testing.T) {
	var run func()
	list := New[int](Options{ManualSweep: true, Executor: func(r func()) { run = r }})
	var calls atomic.Int32
	first, second := alignRacers(func() { run() }, func() { run() })
	kit.Race(kit.Rounds(100_000), func() {
		calls.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, func(Outcome[int]) { calls.Add(1) }))
		require.True(t, list.Fail(1, nil))
	}, func() {
		require.EqualValues(t, 1, calls.Load())
	}, first, second)
	require.Zero(t, list.Stats().Running)
}

// The list reuses the memory behind a run function, but an executor may keep the function.
func TestExecutor_SecondCallOfRunDoesNotRunALaterCallback(t *testing.T) {
	var latestRun func()
	list := New[int](Options{ManualSweep: true, Executor: func(run func()) { latestRun = run }})
	var outs kit.Recorder[int]
	previousRun := func() {}
	for key := range 100 { // a sync.Pool does not reuse a value every time
		require.NoError(t, list.Add(key, kit.MajorityOf3, outs.Record))
		require.True(t, list.Fail(key, nil))

		previousRun()
		require.Empty(t, outs.Take(), "the run function of an earlier request ran this callback")
		latestRun()
		require.Equal(t, key, outs.TakeOne(t).Key)
		previousRun = latestRun
	}
}

// Each worker calls the Executor for OnSettled while it still occupies its place in the pool.
func TestExecutor_PoolThatWaitsInANewGoroutineKeepsItsLimitAndDoesNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests, limit = 96, 8
		slots := make(chan struct{}, limit)
		list := New[int](Options{Executor: func(run func()) {
			go func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				run()
			}()
		}})
		var settled atomic.Int32
		start := time.Now()
		slowReply := func(Outcome[int]) { time.Sleep(time.Second) }
		onSettled := OnSettled(time.Hour, func(Tally) { settled.Add(1) })
		for key := range requests {
			require.NoError(t, list.Add(key, All(1), slowReply, onSettled))
			list.Ack(key, 1)
		}
		require.NoError(t, list.Shutdown(t.Context()))
		<-list.Done()
		require.EqualValues(t, requests, settled.Load())
		require.Equal(t, requests/limit*time.Second, time.Since(start), "%d callbacks must run at a time", limit)
	})
}

// The callbacks have more work than one goroutine can do, so under InOrder a queue would grow.
func TestExecutor_BlockingCallbacksOnTheirOwnGoroutinesDelayNoReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := New[int](Options{Executor: func(run func()) { go run() }})
		for key := range 600 {
			start := time.Now()
			require.NoError(t, list.Add(key, All(1), func(Outcome[int]) {
				assert.Zero(t, time.Since(start), "the callback waited for an earlier one")
				time.Sleep(2 * time.Millisecond)
			}))
			list.Ack(key, 1)
			require.Zero(t, time.Since(start), "Ack waited for the callback")
			time.Sleep(time.Second / 600)
		}
		require.NoError(t, list.Shutdown(t.Context()))
		<-list.Done()
	})
}

func TestWatermarkList_AddAtAReachedIndexDoesNotWaitForARunningCallback(t *testing.T) {
	for name, executor := range map[string]func(run func()){
		"no executor":     nil,
		"inline executor": func(run func()) { run() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				list := NewWatermarkList(0, Options{ManualSweep: true, Executor: executor})
				release := make(chan struct{})
				defer close(release)
				require.NoError(t, list.Add(1, func(Outcome[int]) { <-release }))
				go list.Advance(2)
				synctest.Wait() // the callback of index 1 is now blocked

				var outs kit.Recorder[int]
				require.NoError(t, list.Add(2, outs.Record))
				require.Equal(t, []int{2}, outs.Keys(), "Add must call done before it returns")
			})
		})
	}
}
