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

// callable are calls that a callback may make.
var callable = map[string]func(s *fixture){
	"Add of the same key": func(s *fixture) { _ = s.add(20, kit.Ignore) },
	"what reaches":        func(s *fixture) { s.reachUpTo(40) },
	"FailAll":             func(s *fixture) { s.FailAll(nil) },
	"Sweep":               func(s *fixture) { s.Sweep() },
	"what only looks":     func(s *fixture) { _, _, _, _ = s.Len(), s.Stats(), slices.Collect(s.All()), s.Oldest(2) },
	"Session.End":         func(s *fixture) { s.session.End(nil); s.session.Len(); s.clock.Advance(time.Hour) },
	"Wait":                func(s *fixture) { _, _ = s.wait(canceledContext(), 99); _ = s.add(99, kit.Ignore) },
	"a loop that ends all": func(s *fixture) {
		for range s.All() {
			s.FailAll(nil)
		}
	},
	"Ack, Truncate and the like": func(s *fixture) {
		if w, ok := s.eitherList.(indexedList); ok {
			w.Ack(20, 2)
			_, _ = w.Truncate(1001, nil)
			_, _ = w.SetQuorum(kit.MajorityOf3, nil)
			w.Appended(2000)
			w.BeginTerm(12)
			w.Match(1)
			w.Watermark()
		}
	},
	"Ack, Fail and the like": func(s *fixture) {
		if l, ok := s.eitherList.(keyedList); ok {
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
	"Wait with a send": func(s *fixture) {
		if l, ok := s.eitherList.(keyedList); ok {
			_, _ = l.Wait(context.Background(), 99, kit.MajorityOf3, func() error { l.Fail(99, nil); return nil })
		}
	},
	"Shutdown": func(s *fixture) { _ = s.Shutdown(canceledContext()) },
	"Close":    func(s *fixture) { _ = s.Close(); s.Done() },
}

// inlineExecutors returns values of Options.Executor that run a callback on the calling goroutine.
func inlineExecutors() []func(func()) {
	return []func(func()){nil, func(run func()) { run() }}[:quick.FullOrShort(2, 1)]
}

// Both requests are claimed before the first callback runs, so no call can change their outcomes.
func TestCallback_MayCallAnyMethodWhenManyRequestsEnd(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		for name, call := range callable {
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

// The outer ending ends the first request. That request's callback runs the inner ending on the
// second request, which is still parked unless the outer ending ends all requests.
func TestCallback_MayCallAnyMethodWhenOneRequestEnds(t *testing.T) {
	// The extra endings call the list from a predicate or a loop, where no lock may be held either.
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

func TestCallback_ThatEndsTheNextOnesSkipsNoneAndTouchesNothingNew(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		s := build(Options{})
		calls, added := map[int]int{}, 0
		n := quick.FullOrShort(300, 40)
		for i := range n {
			key := 11 + (i*7)%n
			s.park(t, key, func(out Outcome[int]) {
				calls[out.Key]++
				assert.Equal(t, w.end, out.End)
				assert.Equal(t, added, s.Len(), "all are claimed before the first is called")
				if l, ok := s.eitherList.(keyedList); ok {
					next := 11 + (out.Key-10)%n
					assert.Equal(t, AckUnknown, l.Ack(next, 1))
					assert.False(t, l.Fail(next, nil))
					assert.Zero(t, l.AckBatch([]int{next, out.Key}, 9))
				}
				if i%10 == 0 {
					s.FailAll(nil)
					s.Sweep()
					s.reachUpTo(1000)
					added = 0
					if s.add(2000+key, kit.Ignore) == nil {
						added = 1
					}
				}
			})
		}
		if ended := w.run(s); ended != noCount {
			require.Equal(t, n, ended)
		}
		require.Len(t, calls, n)
		for key, times := range calls {
			require.Equal(t, 1, times, "calls of %d", key)
		}
		require.Equal(t, added, s.Len())
		require.Zero(t, s.session.Len())
		require.Equal(t, w.end != EndClosed, added == 1)
		s.checkIdle(t)
	})
}

func TestCallback_ThatShutsDownWaitsForTheOthersOnly(t *testing.T) {
	for _, ending := range kit.Endings {
		s := kit.NewKeyedFixture(Options{})
		var err error = kit.ErrTest
		s.Park(t, "k", func(Outcome[string]) { err = s.Shutdown(context.Background()) })
		ending.Run(s, "k")
		require.NoError(t, err, ending.Name)
		<-s.Done()
	}
}

// A chain of callbacks, each ending the next, is as deep as the caller makes it.
func TestCallback_LongChainOfEndsIsAsDeepAsItsCallerMakesIt(t *testing.T) {
	n := quick.FullOrShort(10_000, 200)
	l := New[int](Options{ManualSweep: true})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) { called++; l.Ack(out.Key+1, 1) }))
	}
	l.Ack(0, 1)
	require.Equal(t, n, called)
}

func TestCallback_ThatTakesTheCallersReadLockNeedsAnExecutor(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		var mu sync.RWMutex
		var wg sync.WaitGroup
		s := build(Options{Executor: func(run func()) { wg.Go(run) }})
		s.park(t, 11, func(Outcome[int]) { mu.RLock(); defer mu.RUnlock() })
		mu.RLock()
		wg.Go(func() { mu.Lock(); defer mu.Unlock() })
		for mu.TryRLock() { // until the writer waits
			mu.RUnlock()
			runtime.Gosched()
		}
		w.run(s)
		mu.RUnlock()
		wg.Wait()
		s.checkIdle(t)
	})
}

func TestCallback_OfTwoListsThatAckEachOther(t *testing.T) {
	a, b := New[int](Options{ManualSweep: true}), New[string](Options{ManualSweep: true})
	var calls atomic.Int32
	kit.Race(kit.Rounds(10_000), func() {
		calls.Store(0)
		require.NoError(t, a.Add(1, Majority(1), func(Outcome[int]) { b.Ack("x", 1); calls.Add(1) }))
		require.NoError(t, b.Add("x", Majority(1), func(Outcome[string]) { a.Ack(1, 1); calls.Add(1) }))
	}, func() { require.EqualValues(t, 2, calls.Load()) },
		func() { a.Ack(1, 1) }, func() { b.Ack("x", 1) })
}
