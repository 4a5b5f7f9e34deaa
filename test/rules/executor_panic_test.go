package rules

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestExecutor_ThatPanicsOrExitsLosesNoCallback(t *testing.T) {
	for _, c := range []struct {
		name     string
		executor Fate
		onPanic  bool
		caller   Fate
		value    any // of the panic that reaches the caller
		reports  int
	}{
		{"panics", Panics, false, Panics, "fate", 0},
		{"panics with OnPanic", Panics, true, Returns, nil, 3},
		{"exits", Exits, false, Exits, nil, 0},
		{"exits with OnPanic", Exits, true, Exits, nil, 0},
	} {
		for when, runs := range map[string]bool{"before run": false, "after run": true} {
			t.Run(c.name+"/"+when, func(t *testing.T) {
				onBoth(t, func(t *testing.T, build func(Options) *stand) {
					for _, end := range []End{EndReached, EndFailed} {
						var s *stand
						reports := 0
						opts := Options{Executor: func(run func()) {
							if runs {
								run()
							}
							c.executor.Leave()
						}}
						if c.onPanic {
							opts.OnPanic = func(any, any, []byte) {
								reports++
								require.EqualValues(t, reports, s.Stats().CallbackPanics)
							}
						}
						s = build(opts)
						var outs Outcomes[int]
						for _, key := range []int{12, 11, 13} {
							require.NoError(t, s.add(key, outs.Note))
						}
						how, value := OutcomeOf(func() {
							if end == EndReached {
								s.reach(13)
							} else {
								s.FailAll(nil)
							}
						})
						require.Equal(t, c.caller, how)
						require.Equal(t, c.value, value)
						require.Equal(t, c.reports, reports)
						keys := outs.Keys()
						if end == EndFailed {
							slices.Sort(keys) // FailAll promises no order
						}
						require.Equal(t, []int{11, 12, 13}, keys)
						s.audit(t)
						require.NoError(t, s.Close())
						require.True(t, IsClosed(s.Done()))
					}
				})
			})
		}
	}
}

func TestMoments_AnExecutorThatPanicsLosesNone(t *testing.T) {
	var j journal
	s := NewStage(Options{Executor: func(func()) { panic("executor") }, OnPanic: func(_, value any, _ []byte) { j.note("%v", value) }})
	require.NoError(t, s.Add("k", OfThree, j.done("k"), OnSettled(time.Hour, j.settled), Remind(time.Second, func(Tally) time.Duration {
		j.note("reminded")
		return 0
	})))
	s.Clock.Advance(time.Second)
	require.NoError(t, s.Close())
	require.Equal(t, []string{"reminded", "executor", "k: closed", "settled: acked [] refused [] missing [1 2 3]", "executor", "executor"}, j.take())
	require.True(t, IsClosed(s.Done()))
}

func TestExecutor_ThatPanicsFirstKeepsItsPanic(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Executor: func(func()) { panic("executor") }})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { panic("callback") }))
	require.PanicsWithValue(t, "executor", func() { l.Ack(1, 1) })
	require.EqualValues(t, 2, l.Stats().CallbackPanics)
	require.Zero(t, l.Stats().Running)
}

// Without OnPanic a callback's panic passes through the executor, which then cannot panic itself.
func TestExecutor_APanicAfterRunIsCountedOnce(t *testing.T) {
	fails := func(Outcome[int]) { panic("callback") }
	for _, c := range []struct {
		callback Callback[int]
		told     bool // there is an OnPanic
		panics   uint64
		goesOn   any
	}{
		{Ignore[int], false, 1, "executor"},
		{Ignore[int], true, 1, nil},
		{fails, false, 1, "callback"},
		{fails, true, 2, nil},
	} {
		opts := Options{Timeout: time.Hour, Executor: func(run func()) { run(); panic("executor") }}
		if c.told {
			opts.OnPanic = func(any, any, []byte) {}
		}
		l := New[int](opts)
		require.NoError(t, l.Add(1, Majority(1), c.callback))
		_, value := OutcomeOf(func() { l.Ack(1, 1) })
		require.Equal(t, c.goesOn, value)
		require.Equal(t, c.panics, l.Stats().CallbackPanics)
	}
}

func TestExecutor_ItsPanicIsReportedBeforeTheListIsDone(t *testing.T) {
	var l *WaitingList[int]
	reported := false
	l = New[int](Options{
		Timeout:  time.Hour,
		Executor: func(func()) { panic("executor") },
		OnPanic: func(any, any, []byte) {
			reported = true
			require.False(t, IsClosed(l.Done()))
		},
	})
	require.NoError(t, l.Add(1, OfThree, Ignore))
	require.NoError(t, l.Close())
	require.True(t, reported)
	require.True(t, IsClosed(l.Done()))
}

func TestExecutor_PanicAfterDoneIsNotReported(t *testing.T) {
	var l *WaitingList[int]
	l = New[int](Options{
		Timeout:  time.Hour,
		Executor: func(run func()) { run(); panic("executor") },
		OnPanic:  func(any, any, []byte) { require.False(t, IsClosed(l.Done())) },
	})
	require.NoError(t, l.Add(1, Majority(1), Ignore))
	require.PanicsWithValue(t, "executor", func() { _ = l.Close() })
	require.True(t, IsClosed(l.Done()))
}

func TestExecutor_KeepsItsRunWhenOnEndOfALaterWaitPanics(t *testing.T) {
	var runs []func()
	var outs Outcomes[int]
	l := New[int](Options{
		Timeout:  time.Hour,
		Executor: func(run func()) { runs = append(runs, run) },
		OnEnd:    func(Ended) { panic("OnEnd") },
		OnPanic:  func(any, any, []byte) {},
	})
	require.NoError(t, l.Add(1, All(1), outs.Note))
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
		require.NoError(t, l.Add(key, OfThree, func(Outcome[int]) { depths[stackDepth()]++ }))
	}
	require.PanicsWithValue(t, "executor", func() { l.FailAll(ErrTest) })
	require.LessOrEqual(t, len(depths), 2, "frames before and after the first panic, and how often: %v", depths)
}

func TestExecutor_ThatHoldsOnToRunKeepsNoCallbackAlive(t *testing.T) {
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
			over := make(chan struct{})
			go func() {
				defer close(over)
				l.Ack(1, 1)
			}()
			<-over
			for !IsClosed(freed) {
				runtime.GC()
			}
			runtime.KeepAlive(kept)
		}
	}
}
