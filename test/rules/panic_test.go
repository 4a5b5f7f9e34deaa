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

func TestPanic_OfASingleCallbackGoesOn(t *testing.T) {
	for name, executor := range map[string]func(func()){"inline": nil, "executor": func(run func()) { run() }} {
		for _, ending := range kit.Endings {
			s := kit.NewKeyedFixture(Options{Executor: executor})
			s.Park(t, "k", func(Outcome[string]) { panic(kit.ErrTest) })
			how, value := kit.TerminationOf(func() { ending.Run(s, "k") })
			require.Equal(t, kit.Panics, how, ending.Name)
			require.Equal(t, kit.ErrTest, value)
			require.EqualValues(t, 1, s.Stats().CallbackPanics, "%s, %s", name, ending.Name)
			require.NoError(t, s.Close())
			require.True(t, kit.IsClosed(s.Done()), ending.Name)
		}
	}
}

func TestPanic_OfOneCallbackStopsNoOtherAndTheFirstGoesOn(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		for bad := range 3 {
			s := build(Options{Timeout: time.Hour})
			var outs kit.Recorder[int]
			for i := range 10 {
				s.park(t, 11+i, func(out Outcome[int]) {
					outs.Record(out)
					if i%3 == bad {
						panic(out.Key)
					}
				})
			}
			how, value := kit.TerminationOf(func() { w.run(s) })
			require.Equal(t, kit.Panics, how)
			require.Contains(t, []int{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, value)
			require.Equal(t, bad, (value.(int)-11)%3, "one of those that panicked")
			if w.end == EndReached {
				require.Equal(t, 11+bad, value, "the first in order")
			}
			require.Len(t, outs.Take(), 10)
			require.EqualValues(t, []uint64{4, 3, 3}[bad], s.Stats().CallbackPanics)
			s.checkIdle(t)
			if w.end == EndClosed {
				<-s.Done()
				continue
			}
			for i := range 10 { // the list and its sweeper go on
				require.NoError(t, s.add(2000+i, outs.Record, Timeout(time.Minute)))
			}
			s.clock.Advance(time.Minute)
			require.Len(t, outs.Take(), 10)
		}
	})
}

func TestGoexit_TakesEffectAfterTheOthersAndIsNotReported(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		s := build(Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) { t.Error("a Goexit is not reported") }})
		var outs kit.Recorder[int]
		for i := range 10 {
			s.park(t, 11+i, func(out Outcome[int]) {
				outs.Record(out)
				if i%4 == 0 {
					runtime.Goexit()
				}
			})
		}
		how, _ := kit.TerminationOf(func() { w.run(s) })
		require.Equal(t, kit.Goexits, how)
		require.Len(t, outs.Take(), 10)
		require.Zero(t, s.Stats().CallbackPanics)
		s.checkIdle(t)
		if w.end != EndClosed {
			for key := range 3 {
				require.NoError(t, s.add(5000+key, outs.Record))
			}
			s.reachUpTo(5001)
			s.clock.Advance(time.Hour)
			require.Len(t, outs.Take(), 3)
			require.NoError(t, s.Close())
		}
		<-s.Done()
	})
}

func count(fates []kit.Termination, f kit.Termination) (n int) {
	for _, x := range fates {
		if x == f {
			n++
		}
	}
	return n
}

func testPass(t *testing.T, opts Options, fates []kit.Termination, ending bulkEnding, name string, elsewhere, reported bool) {
	t.Helper()
	s := keyedKind.newFixture(opts)
	l := s.eitherList.(keyedList)
	called := make([]int, len(fates))
	var first any
	for i, f := range fates {
		require.NoError(t, s.add(i, func(out Outcome[int]) {
			called[out.Key]++
			switch f {
			case kit.Panics:
				if first == nil {
					first = out.Key
				}
				panic(out.Key)
			case kit.Goexits:
				runtime.Goexit()
			}
		}, InSession(s.session), Timeout(time.Hour)))
		l.Ack(i, 1)
	}

	how, value := kit.TerminationOf(func() { ending.run(s) })

	for key, n := range called {
		require.Equal(t, 1, n, "%s: callback %d of %v", name, key, fates)
	}
	switch {
	case elsewhere:
		require.Equal(t, kit.Returns, how, name)
	case !reported && count(fates, kit.Panics) > 0:
		require.Equal(t, kit.Panics, how, "%s: %v", name, fates)
		require.Equal(t, first, value, "%s: the first goes on with its own value", name)
	case count(fates, kit.Goexits) > 0:
		require.Equal(t, kit.Goexits, how, "%s: %v", name, fates)
	default:
		require.Equal(t, kit.Returns, how, "%s: %v", name, fates)
	}
	st := l.Stats()
	require.EqualValues(t, count(fates, kit.Panics), st.CallbackPanics, "%s: %v", name, fates)
	require.Zero(t, st.Running, name)
	if ending.end != EndClosed {
		require.NoError(t, l.Add(1, Majority(1), kit.Ignore), "the list is sound")
		require.Equal(t, AckDecided, l.Ack(1, 1))
	}
	kit.CheckCounters(t, l)
	require.NoError(t, l.Close())
	require.True(t, kit.IsClosed(l.Done()), name)
	require.Zero(t, s.clock.Armed())
}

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
	dice := rand.New(rand.NewPCG(kit.Seed(t), 1))
	for _, ending := range keyedKind.endings() {
		for how, executor := range executors {
			for try := range quick.FullOrShort(40, 3) {
				fates := make([]kit.Termination, quick.FullOrShort(12, 4))
				for i := range fates {
					fates[i] = kit.Termination(dice.IntN(3))
					if try%4 == 0 && fates[i] == kit.Goexits || try%4 == 1 && fates[i] == kit.Panics {
						fates[i] = kit.Returns
					}
				}
				for _, reported := range []bool{true, false} {
					var told []any
					opts := Options{Executor: executor, Shards: quick.FullOrShort(128, 2)}
					if reported {
						opts.OnPanic = func(key, value any, stack []byte) {
							require.Equal(t, key, value)
							require.Contains(t, string(stack), "testPass", "where it began")
							told = append(told, value)
						}
					}
					testPass(t, opts, fates, ending, ending.name+"/"+how, how == "goroutine that recovers", reported)
					if reported {
						require.Len(t, told, count(fates, kit.Panics), "each is reported once")
					}
				}
			}
		}
	}
}

func TestPanic_OfTheFirstOfTenDueLeavesTheSweeperAlive(t *testing.T) {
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

// t.FailNow and the like exit the goroutine of the sweeper's timer.
func TestGoexit_OnTheSweepersTimerHoldsUpNobody(t *testing.T) {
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

// What is called while the stack unwinds may exit. The panic still reaches the caller.
func TestGoexit_DropsNoPanicThatIsOnItsWay(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
	require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { runtime.Goexit() }))
	clock.OnNow = func(time.Time) time.Time {
		clock.OnNow = nil // once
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
