package rules

import (
	"math/rand/v2"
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

func TestPanic_InACallbackPropagatesToTheCaller(t *testing.T) {
	for name, executor := range map[string]func(func()){"inline": nil, "executor": func(run func()) { run() }} {
		for _, ending := range kit.Endings {
			f := kit.NewKeyedFixture(Options{Executor: executor})
			f.Park(t, "k", func(Outcome[string]) { panic(kit.ErrTest) })
			how, value := kit.TerminationOf(func() { ending.Run(f, "k") })
			require.Equal(t, kit.Panics, how, ending.Name)
			require.Equal(t, kit.ErrTest, value)
			require.EqualValues(t, 1, f.Stats().CallbackPanics, "%s, %s", name, ending.Name)
			require.NoError(t, f.Close())
			require.True(t, kit.IsClosed(f.Done()), ending.Name)
		}
	}
}

func TestPanic_OtherCallbacksRunAndTheFirstPanicPropagates(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		for firstToPanic := range 3 {
			f := build(Options{Timeout: time.Hour})
			var outs kit.Recorder[int]
			for i := range 10 {
				f.park(t, 11+i, func(out Outcome[int]) {
					outs.Record(out)
					if i%3 == firstToPanic {
						panic(out.Key)
					}
				})
			}
			how, value := kit.TerminationOf(func() { ending.run(f) })
			require.Equal(t, kit.Panics, how)
			require.Contains(t, []int{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, value)
			require.Equal(t, firstToPanic, (value.(int)-11)%3, "the value must come from a callback that panicked")
			if ending.end == EndReached {
				require.Equal(t, 11+firstToPanic, value, "the first panic must propagate")
			}
			require.Len(t, outs.Take(), 10)
			require.EqualValues(t, []uint64{4, 3, 3}[firstToPanic], f.Stats().CallbackPanics)
			f.checkIdle(t)
			if ending.end == EndClosed {
				<-f.Done()
				continue
			}
			for i := range 10 { // The list must still accept requests, and time them out.
				require.NoError(t, f.add(2000+i, outs.Record, Timeout(time.Minute)))
			}
			f.clock.Advance(time.Minute)
			require.Len(t, outs.Take(), 10)
		}
	})
}

func TestGoexit_PropagatesAfterTheOtherCallbacksAndIsNotAPanic(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		f := build(Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) { t.Error("OnPanic was called for a Goexit") }})
		var outs kit.Recorder[int]
		for i := range 10 {
			f.park(t, 11+i, func(out Outcome[int]) {
				outs.Record(out)
				if i%4 == 0 {
					runtime.Goexit()
				}
			})
		}
		how, _ := kit.TerminationOf(func() { ending.run(f) })
		require.Equal(t, kit.Goexits, how)
		require.Len(t, outs.Take(), 10)
		require.Zero(t, f.Stats().CallbackPanics)
		f.checkIdle(t)
		if ending.end != EndClosed {
			for key := range 3 {
				require.NoError(t, f.add(5000+key, outs.Record))
			}
			f.reachUpTo(5001)
			f.clock.Advance(time.Hour)
			require.Len(t, outs.Take(), 3)
			require.NoError(t, f.Close())
		}
		<-f.Done()
	})
}

func countTerminations(terminations []kit.Termination, termination kit.Termination) (n int) {
	for _, x := range terminations {
		if x == termination {
			n++
		}
	}
	return n
}

// checkBulkEndingRunsEveryCallback parks one request for each of the terminations, with a callback
// that terminates in that way, and ends all the requests in one call. It checks that each callback
// runs once, that the right panic or Goexit propagates, and that the list remains usable.
func checkBulkEndingRunsEveryCallback(t *testing.T, opts Options, terminations []kit.Termination, ending bulkEnding, name string, onOtherGoroutine, hasOnPanic bool) {
	t.Helper()
	f := keyedKind.newFixture(opts)
	l := f.eitherList.(keyedList)
	called := make([]int, len(terminations))
	var first any
	for i, termination := range terminations {
		require.NoError(t, f.add(i, func(out Outcome[int]) {
			called[out.Key]++
			switch termination {
			case kit.Panics:
				if first == nil {
					first = out.Key
				}
				panic(out.Key)
			case kit.Goexits:
				runtime.Goexit()
			}
		}, InSession(f.session), Timeout(time.Hour)))
		l.Ack(i, 1)
	}

	how, value := kit.TerminationOf(func() { ending.run(f) })

	for key, n := range called {
		require.Equal(t, 1, n, "%s: callback %d of %v must run once", name, key, terminations)
	}
	switch {
	case onOtherGoroutine:
		require.Equal(t, kit.Returns, how, name)
	case !hasOnPanic && countTerminations(terminations, kit.Panics) > 0:
		require.Equal(t, kit.Panics, how, "%s: %v", name, terminations)
		require.Equal(t, first, value, "%s: the first panic must propagate with its value", name)
	case countTerminations(terminations, kit.Goexits) > 0:
		require.Equal(t, kit.Goexits, how, "%s: %v", name, terminations)
	default:
		require.Equal(t, kit.Returns, how, "%s: %v", name, terminations)
	}
	st := l.Stats()
	require.EqualValues(t, countTerminations(terminations, kit.Panics), st.CallbackPanics, "%s: %v", name, terminations)
	require.Zero(t, st.Running, name)
	if ending.end != EndClosed {
		require.NoError(t, l.Add(1, Majority(1), kit.Ignore), "the list must remain usable")
		require.Equal(t, AckDecided, l.Ack(1, 1))
	}
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
	require.True(t, kit.IsClosed(l.Done()), name)
	require.Zero(t, f.clock.Armed())
}

func TestPanic_EveryCallbackRunsOnceAmidRandomPanicsAndGoexits(t *testing.T) {
	executors := map[string]func(run func()){
		"inline":         nil,
		"same goroutine": func(run func()) { run() },
		"run twice":      func(run func()) { defer run(); run() },
		"goroutine that recovers": func(run func()) {
			done := make(chan struct{})
			go func() {
				defer close(done)
				defer func() { _ = recover() }()
				run()
			}()
			<-done
		},
	}
	random := rand.New(rand.NewPCG(kit.Seed(t), 1))
	for _, ending := range keyedKind.endings() {
		for executorName, executor := range executors {
			for try := range quick.FullOrShort(40, 3) {
				terminations := make([]kit.Termination, quick.FullOrShort(12, 4))
				for i := range terminations {
					terminations[i] = kit.Termination(random.IntN(3))
					if try%4 == 0 && terminations[i] == kit.Goexits || try%4 == 1 && terminations[i] == kit.Panics {
						terminations[i] = kit.Returns
					}
				}
				for _, hasOnPanic := range []bool{true, false} {
					var reports []any
					opts := Options{Executor: executor, Shards: quick.FullOrShort(128, 2)}
					if hasOnPanic {
						opts.OnPanic = func(key, value any, stack []byte) {
							require.Equal(t, key, value)
							require.Contains(t, string(stack), "checkBulkEndingRunsEveryCallback",
								"the stack must include the callback that panicked")
							reports = append(reports, value)
						}
					}
					checkBulkEndingRunsEveryCallback(t, opts, terminations, ending, ending.name+"/"+executorName, executorName == "goroutine that recovers", hasOnPanic)
					if hasOnPanic {
						require.Len(t, reports, countTerminations(terminations, kit.Panics),
							"OnPanic must be called once for each panic")
					}
				}
			}
		}
	}
}

func TestPanic_InATimeoutCallbackDoesNotStopLaterTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports, called atomic.Int32
		l := New[int](Options{OnPanic: func(any, any, []byte) { reports.Add(1) }})
		for i := range 20 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) {
				if called.Add(1) == 1 {
					panic("first")
				}
			}, Timeout(time.Second*time.Duration(1+i/10))))
		}
		time.Sleep(1500 * time.Millisecond)
		require.EqualValues(t, 10, called.Load())
		time.Sleep(time.Second)
		require.EqualValues(t, 20, called.Load())
		require.EqualValues(t, 1, reports.Load())
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

// A timeout's callback runs on the timer's goroutine, and can exit it, for example by t.FailNow.
func TestGoexit_InATimeoutCallbackDoesNotStopLaterTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var called atomic.Int32
		l := New[int](Options{})
		for i := range 20 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) { called.Add(1); runtime.Goexit() },
				Timeout(time.Second*time.Duration(1+i/10))))
		}
		time.Sleep(3 * time.Second)
		require.EqualValues(t, 20, called.Load())
		require.Zero(t, l.Stats().CallbackPanics)
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

// The clock or OnEnd panics, and then a callback calls Goexit while the stack unwinds. The panic
// must still reach the caller.
func TestGoexit_DoesNotSwallowAnEarlierPanic(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { runtime.Goexit() }))
	clock.OnNow = func(time.Time) time.Time {
		clock.OnNow = nil // Panic only once.
		panic("clock")
	}
	how, value := kit.TerminationOf(func() { l.Ack(1, 1) })
	require.Equal(t, kit.Panics, how)
	require.Equal(t, "clock", value)

	l = New[int](Options{ManualSweep: true, OnEnd: func(Ended) { panic("OnEnd") }})
	how, value = kit.TerminationOf(func() {
		_, _ = l.Wait(t.Context(), 1, Majority(1), func() error { l.Ack(1, 1); return nil },
			OnSettled(time.Second, func(Tally) { runtime.Goexit() }))
	})
	require.Equal(t, kit.Panics, how)
	require.Equal(t, "OnEnd", value)
}
