package rules

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"go.uber.org/goleak"
)

func TestInOrder_RunsCallbacksOneAtATimeInSubmissionOrder(t *testing.T) {
	const submitters = 8
	each := kit.Rounds(20_000)
	execute := InOrder()
	var running atomic.Int32
	// This array needs no lock, because each callback must happen before the next.
	var called [submitters][]int
	var submitting, calling sync.WaitGroup
	calling.Add(submitters * each)
	for s := range submitters {
		submitting.Go(func() {
			for i := range each {
				execute(func() {
					defer calling.Done()
					if running.Add(1) != 1 {
						t.Error("two callbacks ran concurrently")
					}
					called[s] = append(called[s], i)
					running.Add(-1)
				})
			}
		})
	}
	submitting.Wait()
	calling.Wait()
	for s := range submitters {
		require.Len(t, called[s], each, "submitter %d", s)
		require.True(t, slices.IsSorted(called[s]), "submitter %d", s)
	}
}

// If submitting waited for the running callback, synctest would report a deadlock.
func TestInOrder_SubmittingNeitherBlocksNorRunsTheCallbackInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		execute := InOrder()
		var log []string
		release := make(chan struct{})
		execute(func() {
			log = append(log, "first begins")
			<-release
			execute(func() { log = append(log, "submitted by the first") })
			log = append(log, "first ends")
		})
		execute(func() { log = append(log, "second") })
		synctest.Wait()
		require.Equal(t, []string{"first begins"}, log)
		close(release)
		synctest.Wait()
		require.Equal(t, []string{"first begins", "first ends", "second", "submitted by the first"}, log)
	})
}

func TestInOrder_HasAGoroutineOnlyWhileSomethingIsQueued(t *testing.T) {
	current := goleak.IgnoreCurrent()
	execute := InOrder()
	for range 3 { // the goroutine must exit and restart in each round
		require.NoError(t, kit.FindLeaks(current), "an idle queue must have no goroutine")
		release, called := make(chan struct{}), make(chan struct{})
		execute(func() { <-release })
		execute(func() { close(called) })
		close(release)
		<-called
	}
	require.NoError(t, kit.FindLeaks(current), "the goroutine must exit once the queue is empty")
}

func TestInOrder_SlowCallbacksDoNotBlockTheSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{Executor: InOrder(), Timeout: time.Second})
		var log []int
		for i := range 5 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(out Outcome[int]) {
				time.Sleep(time.Minute)
				log = append(log, out.Key)
			}, Timeout(time.Duration(i+1)*time.Millisecond)))
		}
		time.Sleep(time.Second)
		require.Equal(t, 5, l.Stats().Running)
		require.NoError(t, l.Close())
		<-l.Done()
		require.Equal(t, []int{0, 1, 2, 3, 4}, log)
	})
}

// Each callback adds and completes the next request.
func TestInOrder_ChainOfCallbacksDoesNotGrowTheStack(t *testing.T) {
	n := quick.FullOrShort(100_000, 100)
	l := New[int](Options{Executor: InOrder(), ManualSweep: true})
	frames := make([]uintptr, 256)
	deepest, last := 0, -1
	var done Callback[int]
	done = func(out Outcome[int]) {
		deepest = max(deepest, runtime.Callers(0, frames))
		last = out.Key
		if next := out.Key + 1; next < n {
			if err := l.Add(next, External(), done); err != nil {
				t.Error(err)
			}
			l.Complete(next, nil)
		}
	}
	require.NoError(t, l.Add(0, External(), done))
	require.True(t, l.Complete(0, nil))
	for l.Stats().Completed < uint64(n) || l.Stats().Running > 0 {
		runtime.Gosched()
	}
	require.NoError(t, l.Close())
	<-l.Done()
	require.Equal(t, n-1, last)
	require.Less(t, deepest, 32)
}

func TestInOrder_SubmittingNilPanicsInTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		execute := InOrder()
		require.PanicsWithValue(t, "waitlist: InOrder: nil run", func() { execute(nil) })
		called := false
		execute(func() { called = true })
		synctest.Wait()
		require.True(t, called, "the queue must remain usable after the panic")
	})
}

func TestInOrder_LaterCallbacksRunAfterAGoexit(t *testing.T) {
	for _, exits := range [][]int{{0}, {4}, {9}, {0, 1, 2, 3, 4, 5, 6, 7, 8, 9}} {
		t.Run(fmt.Sprint("exits=", exits), func(t *testing.T) {
			l := New[int](Options{Executor: InOrder(), ManualSweep: true})
			var called []int
			for i := range 10 {
				require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) {
					called = append(called, i)
					if slices.Contains(exits, i) {
						runtime.Goexit()
					}
				}))
			}
			for i := range 10 {
				require.Equal(t, AckDecided, l.Ack(i, 1))
			}
			require.NoError(t, l.Close())
			<-l.Done()
			require.Equal(t, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, called)
			kit.CheckCounters(t, l)
		})
	}
}

func TestInOrder_StaysUsableAfterAGoexitInTheLastCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		execute := InOrder()
		execute(runtime.Goexit)
		synctest.Wait()
		called := false
		execute(func() { called = true })
		synctest.Wait()
		require.True(t, called)
	})
}

func TestInOrder_LaterCallbacksRunAfterOnPanicRecoversAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var panics []any
		var called []int
		l := New[int](Options{
			Executor: InOrder(),
			OnPanic:  func(key, value any, _ []byte) { panics = append(panics, key, value) },
		})
		for i := range 3 {
			require.NoError(t, l.Add(i, External(), func(Outcome[int]) {
				called = append(called, i)
				if i == 1 {
					panic("of the callback")
				}
			}))
		}
		for i := range 3 {
			require.True(t, l.Complete(i, nil))
		}
		require.NoError(t, l.Close())
		<-l.Done()
		require.Equal(t, []any{1, "of the callback"}, panics)
		require.Equal(t, []int{0, 1, 2}, called)
	})
}

func frameThatPanics() { panic("in a run") }

// A later callback may depend on the one that panicked, so it must not run. The test runs itself in
// a child process to observe the crash.
func TestInOrder_UnrecoveredPanicEndsTheProcessBeforeLaterCallbacksRun(t *testing.T) {
	if os.Getenv("WAITLIST_TEST_PANIC") != "" {
		execute := InOrder()
		submitted := make(chan struct{})
		execute(func() { <-submitted; frameThatPanics() })
		for range 1000 {
			execute(func() { fmt.Println("ran after the panic") })
		}
		close(submitted)
		select {} // block until the panic ends the process
	}
	command := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	command.Env = append(os.Environ(), "WAITLIST_TEST_PANIC=1")
	output, err := command.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(output), "panic: in a run")
	require.Contains(t, string(output), "frameThatPanics", "the stack trace must show the origin of the panic")
	require.NotContains(t, string(output), "ran after the panic")
}

func TestInOrder_DoesNotKeepAFinishedCallbackInMemory(t *testing.T) {
	execute := InOrder()
	called, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	held := func() weak.Pointer[[1 << 16]byte] {
		captured := new([1 << 16]byte)
		execute(func() { captured[0]++ })
		return weak.Make(captured)
	}()
	execute(func() { close(called); <-release }) // keeps the goroutine and the queue alive
	for range 100 {
		execute(func() {})
	}
	<-called
	runtime.GC()
	require.Nil(t, held.Value())
	runtime.KeepAlive(execute)
}

func TestInOrder_ReleasesMemoryAsTheQueueDrains(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("heap sizes are measured only without the race detector")
	}
	const n = 1_000_000
	submit := InOrder()
	release := make(chan struct{})
	var half, all sync.WaitGroup
	half.Add(1)
	all.Add(1)
	hold := make(chan struct{})
	before := kit.HeapInUse()
	submit(func() { <-release })
	for i := range n {
		switch i {
		case n / 2:
			submit(func() { half.Done(); <-hold })
		case n - 1:
			submit(all.Done)
		default:
			submit(func() {})
		}
	}
	full := kit.HeapInUse() - before
	require.Less(t, full, int64(n*9), "a queued callback must take about eight bytes")
	close(release)
	half.Wait()
	require.Less(t, kit.HeapInUse()-before, full*6/10, "a half-drained queue must release about half of its memory")
	close(hold)
	all.Wait()
	require.Less(t, kit.HeapInUse()-before, full/20, "an empty queue must release nearly all of its memory")
	runtime.KeepAlive(submit)
}
