package rules

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestExecutor_CallbacksStillRunIfItPanicsOrExits(t *testing.T) {
	for _, c := range []struct {
		name     string
		executor kit.Termination
		onPanic  bool
		caller   kit.Termination
		value    any // the panic value that reaches the caller
		reports  int
	}{
		{"panics", kit.Panics, false, kit.Panics, kit.PanicValue, 0},
		{"panics with OnPanic", kit.Panics, true, kit.Returns, nil, 3},
		{"exits", kit.Goexits, false, kit.Goexits, nil, 0},
		{"exits with OnPanic", kit.Goexits, true, kit.Goexits, nil, 0},
	} {
		for when, runs := range map[string]bool{"before run": false, "after run": true} {
			t.Run(c.name+"/"+when, func(t *testing.T) {
				onBoth(t, func(t *testing.T, build func(Options) *fixture) {
					for _, end := range []End{EndReached, EndFailed} {
						var f *fixture
						reports := 0
						opts := Options{Executor: func(run func()) {
							if runs {
								run()
							}
							c.executor.Perform()
						}}
						if c.onPanic {
							opts.OnPanic = func(any, any, []byte) {
								reports++
								require.EqualValues(t, reports, f.Stats().CallbackPanics)
							}
						}
						f = build(opts)
						var outs kit.Recorder[int]
						for _, key := range []int{12, 11, 13} {
							require.NoError(t, f.add(key, outs.Record))
						}
						how, value := kit.TerminationOf(func() {
							if end == EndReached {
								f.reachUpTo(13)
							} else {
								f.FailAll(nil)
							}
						})
						require.Equal(t, c.caller, how)
						require.Equal(t, c.value, value)
						require.Equal(t, c.reports, reports)
						keys := outs.Keys()
						if end == EndFailed {
							slices.Sort(keys) // WaitingList.FailAll promises no order
						}
						require.Equal(t, []int{11, 12, 13}, keys)
						f.checkIdle(t)
						require.NoError(t, f.Close())
						require.True(t, kit.IsClosed(f.Done()))
					}
				})
			})
		}
	}
}

func TestExecutor_RemindAndOnSettledStillRunIfItPanics(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{Executor: func(func()) { panic("executor") }, OnPanic: func(_, value any, _ []byte) { events.record("%v", value) }})
	require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k"), OnSettled(time.Hour, events.onSettled), Remind(time.Second, func(Tally) time.Duration {
		events.record("reminded")
		return 0
	})))
	f.Clock.Advance(time.Second)
	require.NoError(t, f.Close())
	require.Equal(t, []string{"reminded", "executor", "k: closed", "settled: acked [] refused [] missing [1 2 3]", "executor", "executor"}, events.take())
	require.True(t, kit.IsClosed(f.Done()))
}

func TestExecutor_ItsPanicPropagatesEvenIfTheCallbackAlsoPanics(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Executor: func(func()) { panic("executor") }})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { panic("callback") }))
	require.PanicsWithValue(t, "executor", func() { l.Ack(1, 1) })
	require.EqualValues(t, 2, l.Stats().CallbackPanics)
	require.Zero(t, l.Stats().Running)
}

// The Executor calls run, and then panics. Each panic must be counted once. In the row where the
// callback panics without OnPanic, that panic leaves run, so the Executor never reaches its own.
func TestExecutor_PanicAfterRunIsCountedOnce(t *testing.T) {
	fails := func(Outcome[int]) { panic("callback") }
	for _, c := range []struct {
		callback    Callback[int]
		withOnPanic bool
		panics      uint64
		propagated  any
	}{
		{kit.Ignore[int], false, 1, "executor"},
		{kit.Ignore[int], true, 1, nil},
		{fails, false, 1, "callback"},
		{fails, true, 2, nil},
	} {
		opts := Options{Timeout: time.Hour, Executor: func(run func()) { run(); panic("executor") }}
		if c.withOnPanic {
			opts.OnPanic = func(any, any, []byte) {}
		}
		l := New[int](opts)
		require.NoError(t, l.Add(1, Majority(1), c.callback))
		_, value := kit.TerminationOf(func() { l.Ack(1, 1) })
		require.Equal(t, c.propagated, value)
		require.Equal(t, c.panics, l.Stats().CallbackPanics)
	}
}

func TestExecutor_PanicReachesOnPanicBeforeDoneIsClosed(t *testing.T) {
	var l *WaitingList[int]
	reported := false
	l = New[int](Options{
		Timeout:  time.Hour,
		Executor: func(func()) { panic("executor") },
		OnPanic: func(any, any, []byte) {
			reported = true
			require.False(t, kit.IsClosed(l.Done()))
		},
	})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	require.NoError(t, l.Close())
	require.True(t, reported)
	require.True(t, kit.IsClosed(l.Done()))
}

func TestExecutor_PanicAfterDoneIsClosedBypassesOnPanic(t *testing.T) {
	var l *WaitingList[int]
	l = New[int](Options{
		Timeout:  time.Hour,
		Executor: func(run func()) { run(); panic("executor") },
		OnPanic:  func(any, any, []byte) { require.False(t, kit.IsClosed(l.Done())) },
	})
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore))
	require.PanicsWithValue(t, "executor", func() { _ = l.Close() })
	require.True(t, kit.IsClosed(l.Done()))
}

// One AckBatch ends an Add and a Wait, and OnEnd panics for the Wait. If the list mistook that for
// a panic of the Executor, it would run the Add's callback in place.
func TestExecutor_QueuedCallbackIsUnaffectedByAnOnEndPanicForAnotherRequest(t *testing.T) {
	var runs []func()
	var outs kit.Recorder[int]
	l := New[int](Options{
		Timeout:  time.Hour,
		Executor: func(run func()) { runs = append(runs, run) },
		OnEnd:    func(Ended) { panic("OnEnd") },
		OnPanic:  func(any, any, []byte) {},
	})
	require.NoError(t, l.Add(1, All(1), outs.Record))
	_, err := l.Wait(t.Context(), 2, All(1), func() error { l.AckBatch([]int{1, 2}, 1); return nil })
	require.NoError(t, err)
	require.Empty(t, outs.Keys())
	runs[0]()
	require.Equal(t, []int{1}, outs.Keys())
	require.Zero(t, l.Stats().Running)
}

func TestExecutor_ThatAlwaysPanicsDoesNotGrowTheStack(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Executor: func(func()) { panic("executor") }})
	depths := map[int]int{}
	for key := range 10 {
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) { depths[stackDepth()]++ }))
	}
	require.PanicsWithValue(t, "executor", func() { l.FailAll(kit.ErrTest) })
	require.LessOrEqual(t, len(depths), 2, "the stack grew with each panic; callbacks by stack depth: %v", depths)
}

func TestExecutor_ThatKeepsRunAfterAPanicOrGoexitDoesNotLeakTheCallback(t *testing.T) {
	for _, unwind := range []func(){func() { panic("full") }, runtime.Goexit} {
		for _, inOnEnd := range []bool{false, true} {
			var kept []func()
			opts := Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) {}, Executor: func(run func()) {
				kept = append(kept, run)
				if !inOnEnd {
					unwind()
				}
				run()
			}}
			if inOnEnd {
				opts.OnEnd = func(Ended) { unwind() }
			}
			l, freed := New[int](opts), make(chan struct{})
			func() {
				payload := new([1 << 20]byte)
				runtime.AddCleanup(payload, func(struct{}) { close(freed) }, struct{}{})
				require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { payload[0] = 1 }))
			}()
			finished := make(chan struct{})
			go func() {
				defer close(finished)
				l.Ack(1, 1)
			}()
			<-finished
			for !kit.IsClosed(freed) {
				runtime.GC()
			}
			runtime.KeepAlive(kept)
		}
	}
}
