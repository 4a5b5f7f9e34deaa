package rules

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// reentrantCalls are calls that a callback may make on its own list.
var reentrantCalls = map[string]func(f *fixture){
	"Add of the same key": func(f *fixture) { _ = f.add(20, kit.Ignore) },
	"AckBatch or Advance": func(f *fixture) { f.reachUpTo(40) },
	"FailAll":             func(f *fixture) { f.FailAll(nil) },
	"Sweep":               func(f *fixture) { f.Sweep() },
	"read-only methods":   func(f *fixture) { _, _, _, _ = f.Len(), f.Stats(), slices.Collect(f.All()), f.Oldest(2) },
	"Session.End":         func(f *fixture) { f.session.End(nil); f.session.Len(); f.clock.Advance(time.Hour) },
	"Wait":                func(f *fixture) { _, _ = f.wait(canceledContext(), 99); _ = f.add(99, kit.Ignore) },
	"FailAll in a loop": func(f *fixture) {
		for range f.All() {
			f.FailAll(nil)
		}
	},
	"WatermarkList methods": func(f *fixture) {
		if w, ok := f.eitherList.(indexedList); ok {
			w.Ack(20, 2)
			_, _ = w.Truncate(1001, nil)
			_, _ = w.SetQuorum(kit.MajorityOf3, nil)
			w.Appended(2000)
			w.BeginTerm(12)
			w.Match(1)
			w.Watermark()
		}
	},
	"WaitingList methods": func(f *fixture) {
		if l, ok := f.eitherList.(keyedList); ok {
			l.Ack(21, 1)
			l.AckWith(21, 9, "value")
			l.AckBatch([]int{21}, 9)
			l.Nack(21, 1, kit.ErrTest)
			l.Complete(21, "value")
			l.Get(21)
			l.Fail(21, kit.ErrTest)
			l.FailFunc(func(key int) bool { return key == 21 }, kit.ErrTest)
			l.PeerDown(1, nil)
			l.PeerUp(1)
		}
	},
	"Wait with a send": func(f *fixture) {
		if l, ok := f.eitherList.(keyedList); ok {
			_, _ = l.Wait(context.Background(), 99, kit.MajorityOf3, func() error { l.Fail(99, nil); return nil })
		}
	},
	"Shutdown": func(f *fixture) { _ = f.Shutdown(canceledContext()) },
	"Close":    func(f *fixture) { _ = f.Close(); f.Done() },
}

// inlineExecutors returns values of Options.Executor that run a callback on the calling goroutine.
func inlineExecutors() []func(func()) {
	return []func(func()){nil, func(run func()) { run() }}[:quick.FullOrShort(2, 1)]
}

// Both requests are claimed before the first callback runs, so no call can change their outcomes.
func TestCallback_MayCallAnyMethodWhenManyRequestsEnd(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		for name, call := range reentrantCalls {
			for _, executor := range inlineExecutors() {
				f := build(Options{Executor: executor})
				var first, second kit.Recorder[int]
				f.park(t, 20, func(out Outcome[int]) { first.Record(out); call(f); call(f) })
				f.park(t, 21, func(out Outcome[int]) { second.Record(out); call(f) })
				ending.run(f)
				require.Equal(t, []int{20}, first.Keys(), name)
				closed := ending.end == EndClosed || name == "Shutdown" || name == "Close"
				require.Equal(t, closed, f.add(5000, kit.Ignore) != nil, name)
				require.NoError(t, f.Close())
				<-f.Done()
				require.Equal(t, ending.end, first.TakeOne(t).End, name)
				require.Equal(t, ending.end, second.TakeOne(t).End, name)
				f.checkIdle(t)
			}
		}
	})
}

// The test ends the first request with outer. That request's callback tries to end the second
// request with inner, which takes effect unless outer has already ended all requests.
func TestCallback_MayCallAnyMethodWhenOneRequestEnds(t *testing.T) {
	// The additional cases call the list from the match function of FailFunc, or from a loop over
	// All. The list must hold no lock there either.
	endings := slices.Concat(kit.Endings, []kit.Ending{
		{Name: "FailFunc that calls Len", End: EndFailed, Run: func(f *kit.KeyedFixture, key string) {
			f.FailFunc(func(k string) bool { return f.Len() > 0 && k == key }, kit.ErrTest)
		}},
		{Name: "Fail in a loop", End: EndFailed, Run: func(f *kit.KeyedFixture, key string) {
			for parked := range f.All() {
				f.Get(parked.Key)
				f.Fail(key, kit.ErrTest)
			}
		}},
		{Name: "FailAll in a loop", End: EndFailed, EndsAll: true, Run: func(f *kit.KeyedFixture, _ string) {
			for range f.All() {
				f.FailAll(nil)
			}
		}},
	})
	callOtherMethods := func(f *kit.KeyedFixture) {
		_, _, _, _ = f.Len(), f.Stats(), slices.Collect(f.All()), f.Oldest(2)
		_, _, _ = f.Sweep(), f.Session.Len(), f.Done()
		_ = f.Add("first", kit.MajorityOfOthers, kit.Ignore)
		_, _ = f.Wait(canceledContext(), "canceled", kit.MajorityOfOthers, nil)
		_ = f.Add("canceled", kit.MajorityOfOthers, kit.Ignore)
		_, _ = f.Wait(t.Context(), "sent", kit.MajorityOfOthers, func() error { f.Fail("sent", nil); return nil })
	}
	test := func(t *testing.T, outer, inner kit.Ending, executor func(func())) {
		f := kit.NewKeyedFixture(Options{Executor: executor})
		call := func() { callOtherMethods(f); inner.Run(f, "second") }
		var first, second kit.Recorder[string]
		f.Park(t, "first", func(out Outcome[string]) { first.Record(out); call(); call() })
		f.Park(t, "second", func(out Outcome[string]) { second.Record(out); call() })
		outer.Run(f, "first")
		require.Equal(t, []string{"first"}, first.Keys(), inner.Name)
		closed := outer.End == EndClosed || inner.End == EndClosed
		require.Equal(t, closed, f.Add("new", kit.MajorityOf3, kit.Ignore) != nil, inner.Name)
		require.NoError(t, f.Close())
		<-f.Done()

		wantSecond := inner.End
		if outer.EndsAll {
			wantSecond = outer.End
		}
		require.Equal(t, outer.End, first.TakeOne(t).End, inner.Name)
		require.Equal(t, wantSecond, second.TakeOne(t).End, inner.Name)
		requireGauges(t, f.WaitingList, 0, 0, 0)
		require.Empty(t, slices.Collect(f.All()), inner.Name)
		kit.CheckCounters(t, f.WaitingList)
		kit.CheckInvariants(t, f.Session)
	}
	for _, outer := range endings {
		t.Run(outer.Name, func(t *testing.T) {
			for _, inner := range endings {
				for _, executor := range inlineExecutors() {
					test(t, outer, inner, executor)
				}
			}
		})
	}
}

// One call ends many requests. Their callbacks try to end each other's requests, and add new ones.
// Each original callback must run once, and the call must not end a new request.
func TestCallback_CannotChangeWhichRequestsTheCurrentCallEnds(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		f := build(Options{})
		calls, added := map[int]int{}, 0
		n := quick.FullOrShort(300, 40)
		for i := range n {
			key := 11 + (i*7)%n
			f.park(t, key, func(out Outcome[int]) {
				calls[out.Key]++
				assert.Equal(t, ending.end, out.End)
				assert.Equal(t, added, f.Len(), "all requests must be removed before the first callback runs")
				if l, ok := f.eitherList.(keyedList); ok {
					next := 11 + (out.Key-10)%n
					assert.Equal(t, AckUnknown, l.Ack(next, 1))
					assert.False(t, l.Fail(next, nil))
					assert.Zero(t, l.AckBatch([]int{next, out.Key}, 9))
				}
				if i%10 == 0 {
					f.FailAll(nil)
					f.Sweep()
					f.reachUpTo(1000)
					added = 0
					if f.add(2000+key, kit.Ignore) == nil {
						added = 1
					}
				}
			})
		}
		if ended := ending.run(f); ended != noCount {
			require.Equal(t, n, ended)
		}
		require.Len(t, calls, n)
		for key, times := range calls {
			require.Equal(t, 1, times, "the callback of key %d must run once", key)
		}
		require.Equal(t, added, f.Len())
		require.Zero(t, f.session.Len())
		require.Equal(t, ending.end != EndClosed, added == 1)
		f.checkIdle(t)
	})
}

func TestCallback_MayCallShutdownWithoutDeadlock(t *testing.T) {
	for _, ending := range kit.Endings {
		f := kit.NewKeyedFixture(Options{})
		var err error = kit.ErrTest
		f.Park(t, "k", func(Outcome[string]) { err = f.Shutdown(context.Background()) })
		ending.Run(f, "k")
		require.NoError(t, err, ending.Name)
		<-f.Done()
	}
}

func TestCallback_MayEndTheNextRequestInALongChain(t *testing.T) {
	n := quick.FullOrShort(10_000, 200)
	l := New[int](Options{ManualSweep: true})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) { called++; l.Ack(out.Key+1, 1) }))
	}
	l.Ack(0, 1)
	require.Equal(t, n, called)
}

// A waiting writer blocks new readers, so the callback would deadlock on the caller's goroutine.
func TestCallback_OnAnExecutorMayTakeAReadLockThatTheCallerHolds(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		var mu sync.RWMutex
		var wg sync.WaitGroup
		f := build(Options{Executor: func(run func()) { wg.Go(run) }})
		f.park(t, 11, func(Outcome[int]) { mu.RLock(); defer mu.RUnlock() })
		mu.RLock()
		wg.Go(func() { mu.Lock(); defer mu.Unlock() })
		for mu.TryRLock() { // spin until the writer is waiting for the lock
			mu.RUnlock()
			runtime.Gosched()
		}
		ending.run(f)
		mu.RUnlock()
		wg.Wait()
		f.checkIdle(t)
	})
}

func TestCallback_TwoListsMayAckEachOtherWithoutDeadlock(t *testing.T) {
	a, b := New[int](Options{ManualSweep: true}), New[string](Options{ManualSweep: true})
	var calls atomic.Int32
	kit.Race(kit.Rounds(10_000), func() {
		calls.Store(0)
		require.NoError(t, a.Add(1, Majority(1), func(Outcome[int]) { b.Ack("x", 1); calls.Add(1) }))
		require.NoError(t, b.Add("x", Majority(1), func(Outcome[string]) { a.Ack(1, 1); calls.Add(1) }))
	}, func() { require.EqualValues(t, 2, calls.Load()) },
		func() { a.Ack(1, 1) }, func() { b.Ack("x", 1) })
}
