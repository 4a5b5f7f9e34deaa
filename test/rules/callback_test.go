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
	"Wait with a send": func(s *fixture) {
		if l, ok := s.eitherList.(keyedList); ok {
			_, _ = l.Wait(context.Background(), 99, kit.MajorityOf3, func() error { l.Fail(99, nil); return nil })
		}
	},
	"Shutdown": func(s *fixture) { _ = s.Shutdown(canceledContext()) },
	"Close":    func(s *fixture) { _ = s.Close(); s.Done() },
}

// waysByKey end one entry of a WaitingList. Those marked with endsAll end the other entries too.
var waysByKey = []struct {
	name    string
	end     End
	endsAll bool
	run     func(l keyedList, key int)
}{
	{"Ack", EndReached, false, func(l keyedList, key int) { l.Ack(key, 1); l.Ack(key, 9) }},
	{"AckWith", EndReached, false, func(l keyedList, key int) { l.AckWith(key, 1, "a"); l.AckWith(key, 9, "b") }},
	{"AckBatch", EndReached, false, func(l keyedList, key int) { l.Ack(key, 1); l.AckBatch([]int{key}, 9) }},
	{"Nack", EndUnreachable, false, func(l keyedList, key int) { l.Nack(key, 1, kit.ErrTest) }},
	{"Complete", EndCompleted, false, func(l keyedList, key int) { l.Complete(key, "value") }},
	{"Fail", EndFailed, false, func(l keyedList, key int) { l.Fail(key, kit.ErrTest) }},
	{"FailFunc", EndFailed, false, func(l keyedList, key int) {
		l.FailFunc(func(k int) bool { return l.Len() > 0 && k == key }, kit.ErrTest)
	}},
	{"Fail in a loop", EndFailed, false, func(l keyedList, key int) {
		for p := range l.All() {
			l.Get(p.Key)
			l.Fail(key, kit.ErrTest)
		}
	}},
	{"PeerDown", EndUnreachable, true, func(l keyedList, _ int) { l.PeerDown(1, nil); l.PeerUp(1) }},
}

// Each case parks the entries 20 and 21, and ends either 20 or both. Their callbacks make one call.
func TestCallback_OfEveryEndOfBothListsMayCallEverything(t *testing.T) {
	test := func(t *testing.T, build func(Options) *fixture, w bulkEnding, endsBoth bool) {
		// otherEnd is how the call ends entry 21, or 0 if that is not checked.
		try := func(name string, call func(*fixture), otherEnd End) {
			if endsBoth { // entry 21 is claimed before the first callback runs
				otherEnd = w.end
			}
			for _, executor := range []func(func()){nil, func(run func()) { run() }}[:quick.FullOrShort(2, 1)] {
				s := build(Options{Executor: executor})
				var first, second kit.Recorder[int]
				s.park(t, 20, func(out Outcome[int]) { first.Record(out); call(s); call(s) })
				s.park(t, 21, func(out Outcome[int]) { second.Record(out); call(s) })
				w.run(s)
				require.Equal(t, []int{20}, first.Keys(), name)
				closed := w.end == EndClosed || name == "Shutdown" || name == "Close"
				require.Equal(t, closed, s.add(5000, kit.Ignore) != nil, name)
				require.NoError(t, s.Close())
				<-s.Done()
				out, other := first.TakeOne(t), second.TakeOne(t)
				require.Equal(t, w.end, out.End, name)
				if otherEnd != 0 {
					require.Equal(t, otherEnd, other.End, name)
				}
				s.checkIdle(t)
			}
		}
		for name, call := range callable {
			try(name, call, 0)
		}
		for _, inner := range waysByKey {
			try(inner.name, func(s *fixture) {
				if l, ok := s.eitherList.(keyedList); ok {
					inner.run(l, 21)
				}
			}, inner.end)
		}
	}
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) { test(t, build, w, true) })
	for _, w := range waysByKey {
		t.Run("by key/"+w.name, func(t *testing.T) {
			run := func(s *fixture) int { w.run(s.eitherList.(keyedList), 20); return -1 }
			test(t, listKinds[0].newFixture, bulkEnding{w.name, w.end, run}, w.endsAll)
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
		if ended := w.run(s); ended >= 0 {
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
