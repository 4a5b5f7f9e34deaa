package rules

import (
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// Callbacks that return, panic and exit, in random orders, in every kind of pass,
// inline and by executors.
func TestPanic_HarmsNoOtherCallback(t *testing.T) {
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
	dice := rand.New(rand.NewPCG(Seed(t), 1))
	for name, run := range passes {
		for how, executor := range executors {
			for try := range Sized(40, 3) {
				fates := make([]Fate, Sized(12, 4))
				for i := range fates {
					fates[i] = Fate(dice.IntN(3))
					if try%4 == 0 && fates[i] == Exits || try%4 == 1 && fates[i] == Panics {
						fates[i] = Returns
					}
				}
				for _, reported := range []bool{true, false} {
					var told []any
					opts := Options{Executor: executor, Shards: Sized(128, 2)}
					if reported {
						opts.OnPanic = func(key, value any, stack []byte) {
							require.Equal(t, key, value)
							require.Contains(t, string(stack), "testPass", "where it began")
							told = append(told, value)
						}
					}
					testPass(t, opts, fates, run, name+"/"+how, how == "goroutine that recovers", reported)
					if reported {
						require.Len(t, told, count(fates, Panics), "each is reported once")
					}
				}
			}
		}
	}
}

func count(fates []Fate, f Fate) (n int) {
	for _, x := range fates {
		if x == f {
			n++
		}
	}
	return n
}

func testPass(t *testing.T, opts Options, fates []Fate, run func(*WaitingList[int], *FakeClock, *Session, int) int, name string, elsewhere, reported bool) {
	t.Helper()
	clock := NewFakeClock(FakeStart)
	opts.Clock = clock
	l, s := New[int](opts), new(Session)
	called := make([]int, len(fates))
	var first any
	for i, f := range fates {
		require.NoError(t, l.Add(i, OfThree, func(out Outcome[int]) {
			called[out.Key]++
			switch f {
			case Panics:
				if first == nil {
					first = out.Key
				}
				panic(out.Key)
			case Exits:
				runtime.Goexit()
			}
		}, InSession(s), Timeout(time.Hour)))
		l.Ack(i, 1)
	}

	how, value := OutcomeOf(func() { run(l, clock, s, len(fates)) })

	for key, n := range called {
		require.Equal(t, 1, n, "%s: callback %d of %v", name, key, fates)
	}
	switch {
	case elsewhere:
		require.Equal(t, Returns, how, name)
	case !reported && count(fates, Panics) > 0:
		require.Equal(t, Panics, how, "%s: %v", name, fates)
		require.Equal(t, first, value, "%s: the first goes on with its own value", name)
	case count(fates, Exits) > 0:
		require.Equal(t, Exits, how, "%s: %v", name, fates)
	default:
		require.Equal(t, Returns, how, "%s: %v", name, fates)
	}
	st := l.Stats()
	require.EqualValues(t, count(fates, Panics), st.CallbackPanics, "%s: %v", name, fates)
	require.Zero(t, st.Running, name)
	if !strings.HasPrefix(name, "Close") {
		l.PeerUp(2)
		l.PeerUp(3)
		require.NoError(t, l.Add(1, Majority(1), Ignore), "the list is sound")
		require.Equal(t, AckDecided, l.Ack(1, 1))
	}
	Audit(t, l)
	require.NoError(t, l.Close())
	require.True(t, IsClosed(l.Done()), name)
	require.Zero(t, clock.Armed())
}

func TestPanic_OfASingleCallbackGoesOn(t *testing.T) {
	for name, executor := range map[string]func(func()){"inline": nil, "executor": func(run func()) { run() }} {
		for _, ending := range Endings {
			s := NewStage(Options{Executor: executor})
			s.Park(t, "k", func(Outcome[string]) { panic(ErrTest) })
			how, value := OutcomeOf(func() { ending.Run(s, "k") })
			require.Equal(t, Panics, how, ending.Name)
			require.Equal(t, ErrTest, value)
			require.EqualValues(t, 1, s.Stats().CallbackPanics, "%s, %s", name, ending.Name)
			require.NoError(t, s.Close())
			require.True(t, IsClosed(s.Done()), ending.Name)
		}
	}
}

func TestPanic_OfTheFirstOfTenDueLeavesTheSweeperAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports, called atomic.Int32
		l := New[int](Options{OnPanic: func(any, any, []byte) { reports.Add(1) }})
		for i := range 20 {
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) {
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

// t.FailNow and the like exit the goroutine of the sweeper's timer.
func TestGoexit_OnTheSweepersTimerHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var called atomic.Int32
		l := New[int](Options{})
		for i := range 20 {
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { called.Add(1); runtime.Goexit() },
				Timeout(time.Second*time.Duration(1+i/10))))
		}
		time.Sleep(3 * time.Second)
		require.EqualValues(t, 20, called.Load())
		require.Zero(t, l.Stats().CallbackPanics)
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

// What is called while the stack unwinds may exit. The panic still reaches the caller.
func TestGoexit_DropsNoPanicThatIsOnItsWay(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { runtime.Goexit() }))
	clock.Bend = func(time.Time) time.Time {
		clock.Bend = nil // once
		panic("clock")
	}
	how, value := OutcomeOf(func() { l.Ack(1, 1) })
	require.Equal(t, Panics, how)
	require.Equal(t, "clock", value)

	l = New[int](Options{ManualSweep: true, OnEnd: func(Ended) { panic("OnEnd") }})
	how, value = OutcomeOf(func() {
		_, _ = l.Wait(t.Context(), 1, Majority(1), func() error { l.Ack(1, 1); return nil },
			OnSettled(time.Second, func(Tally) { runtime.Goexit() }))
	})
	require.Equal(t, Panics, how)
	require.Equal(t, "OnEnd", value)
}

func TestOnPanic_MayCallAnything(t *testing.T) {
	var l *WaitingList[int]
	told := 0
	l = New[int](Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) {
		told++
		require.NoError(t, l.Add(1, OfThree, Ignore))
		require.True(t, l.Complete(1, nil))
		require.Equal(t, 1, l.FailAll(nil))
		require.NoError(t, l.Close())
		require.False(t, IsClosed(l.Done()), "it belongs to the callback")
	}})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { panic(1) }))
	require.NoError(t, l.Add(2, Majority(1), Ignore))
	require.Equal(t, AckDecided, l.Ack(1, 1))
	require.Equal(t, 1, told)
	require.True(t, IsClosed(l.Done()))
}

func TestOnPanic_ThatPanicsStopsNobody(t *testing.T) {
	n := Sized(1000, 20)
	l := New[int](Options{Timeout: time.Hour, OnPanic: func(_, value any, _ []byte) { panic(value) }})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) { called++; panic(called) }))
	}
	require.PanicsWithValue(t, 1, func() { l.FailAll(nil) })
	require.Equal(t, n, called)
	require.EqualValues(t, n, l.Stats().CallbackPanics)
}

func TestExecutor_ThatUnwindsLosesNothing(t *testing.T) {
	for name, leave := range map[string]func(){"panics": func() { panic("executor") }, "exits": runtime.Goexit} {
		for _, before := range []bool{true, false} {
			var told int
			called := 0
			var l *WaitingList[int]
			l = New[int](Options{
				Timeout: time.Hour,
				Executor: func(run func()) {
					if before {
						run()
					}
					leave()
				},
				OnPanic: func(any, any, []byte) {
					told++
					require.EqualValues(t, told, l.Stats().CallbackPanics)
				},
			})
			for i := range 3 {
				require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { called++ }))
			}
			how, _ := OutcomeOf(func() { l.FailAll(nil) })
			require.Equal(t, 3, called, name)
			if name == "panics" {
				require.Equal(t, Returns, how)
				require.Equal(t, 3, told)
			} else {
				require.Equal(t, Exits, how)
			}
			require.NoError(t, l.Close())
			require.True(t, IsClosed(l.Done()))
		}
	}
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

func TestExecutor_ThatAlwaysPanicsDoesNotGrowTheStack(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Executor: func(func()) { panic("executor") }})
	depths := map[int]int{}
	for key := range 10 {
		require.NoError(t, l.Add(key, OfThree, func(Outcome[int]) { depths[stackDepth()]++ }))
	}
	require.PanicsWithValue(t, "executor", func() { l.FailAll(ErrTest) })
	require.LessOrEqual(t, len(depths), 2, "frames before and after the first panic, and how often: %v", depths)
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

func TestExecutor_ThatBlocksKeepsNothingOfACallbackThatIsOver(t *testing.T) {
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
	for !IsClosed(freed) {
		runtime.GC()
	}
	close(release)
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

func TestExecutor_GetsOneRunPerCallbackWithNoLockHeld(t *testing.T) {
	for _, ending := range Endings {
		var queue []func()
		var s *Stage
		s = NewStage(Options{Executor: func(run func()) {
			s.Len()
			s.Ack("k", 1)
			queue = append(queue, run)
		}})
		var outs Outcomes[string]
		s.Park(t, "k", outs.Note)
		ending.Run(s, "k")
		require.Empty(t, outs.Take(), ending.Name)
		require.Len(t, queue, 1)
		require.Equal(t, 1, s.Stats().Running)
		for range 3 {
			queue[0]()
		}
		require.Equal(t, ending.End, outs.One(t).End)
		require.Zero(t, s.Stats().Running)
	}
}

func TestExecutor_OnOneGoroutineKeepsTheOrderOfCalls(t *testing.T) {
	var wg sync.WaitGroup
	runs := make(chan func(), 100)
	wg.Go(func() {
		for run := range runs {
			run()
		}
	})
	var outs Outcomes[int]
	l := New[int](Options{Timeout: time.Hour, Executor: func(run func()) { runs <- run }})
	var want []int
	for i := range 100 {
		require.NoError(t, l.Add(i, Majority(1), outs.Note))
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

func TestExecutor_GetsWhatIsReachedWhenItComesButNoWait(t *testing.T) {
	var runs []func()
	w := NewWatermarkList(10, Options{Timeout: time.Hour, Executor: func(run func()) { runs = append(runs, run) }})
	var outs Outcomes[int]
	ParkAt(t, w, outs.Note, 10)
	require.Len(t, runs, 1, "handed over before Add returns")
	require.Empty(t, outs.Keys())
	out, err := w.Wait(t.Context(), 10)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Len(t, runs, 1, "a Wait has no callback")
	runs[0]()
	require.Equal(t, 10, outs.One(t).Key)
	AuditMarks(t, w)
}

func TestOnPanic_IsNotCalledForTheClockOrForItself(t *testing.T) {
	clock := NewHandClock()
	var reported []any
	l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}, OnPanic: func(_, value any, _ []byte) {
		reported = append(reported, value)
		panic("OnPanic")
	}})
	require.NoError(t, l.Add(1, All(1), PanicsWithKey))
	require.NoError(t, l.Add(2, All(1), PanicsWithKey))
	require.NoError(t, l.Add(3, All(1), Ignore))
	require.PanicsWithValue(t, "OnPanic", func() { l.AckBatch([]int{1, 2}, 1) })
	clock.Bend = func(time.Time) time.Time { panic("clock") }
	require.PanicsWithValue(t, "clock", func() { l.Ack(3, 1) })
	require.Equal(t, []any{"key 1", "key 2"}, reported)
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
