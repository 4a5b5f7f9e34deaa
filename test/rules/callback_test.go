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
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// callable are calls that a callback may make.
var callable = map[string]func(s *stand){
	"Add of the same key": func(s *stand) { _ = s.add(20, Ignore) },
	"what reaches":        func(s *stand) { s.reach(40) },
	"FailAll":             func(s *stand) { s.FailAll(nil) },
	"Sweep":               func(s *stand) { s.Sweep() },
	"what only looks":     func(s *stand) { _, _, _, _ = s.Len(), s.Stats(), slices.Collect(s.All()), s.Oldest(2) },
	"Session.End":         func(s *stand) { s.session.End(nil); s.session.Len(); s.clock.Advance(time.Hour) },
	"Wait":                func(s *stand) { _, _ = s.wait(over(), 99); _ = s.add(99, Ignore) },
	"a loop that ends all": func(s *stand) {
		for range s.All() {
			s.FailAll(nil)
		}
	},
	"Ack, Truncate and the like": func(s *stand) {
		if w, ok := s.subject.(orderedSubject); ok {
			w.Ack(20, 2)
			_, _ = w.Truncate(1001, nil)
			_, _ = w.SetQuorum(OfThree, nil)
			w.Appended(2000)
			w.BeginTerm(12)
			w.Match(1)
			w.Watermark()
		}
	},
	"Shutdown": func(s *stand) { _ = s.Shutdown(over()) },
	"Close":    func(s *stand) { _ = s.Close() },
}

func TestCallback_OfEveryEndOfBothListsMayCallEverything(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		for name, call := range callable {
			s := build(Options{})
			var others Outcomes[int]
			calls := 0
			s.park(t, 20, func(out Outcome[int]) {
				calls++
				assert.Equal(t, w.end, out.End)
				assert.Equal(t, 20, out.Key)
				call(s)
			})
			s.park(t, 21, others.Note)
			w.run(s)
			require.Equal(t, 1, calls, name)
			require.Equal(t, w.end, others.One(t).End, "it was claimed before the first was called")
			closed := w.end == EndClosed || name == "Shutdown" || name == "Close"
			require.Equal(t, closed, s.add(5000, Ignore) != nil, name)
			require.NoError(t, s.Close())
			<-s.Done()
			s.audit(t)
		}
	})
}

// Everything that a callback may call, called from a callback of every end.
func TestCallback_OfEveryEndMayCallEverything(t *testing.T) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	calls := map[string]func(s *Stage){
		"Add same key": func(s *Stage) { _ = s.Add("k", OfThree, Ignore) },
		"Ack":          func(s *Stage) { s.Ack("k", 1); s.Ack("other", 1); s.Ack("other", 2) },
		"AckBatch":     func(s *Stage) { s.AckBatch([]string{"k", "other"}, 1) },
		"Nack":         func(s *Stage) { s.Nack("other", 1, nil); s.Nack("other", 2, nil) },
		"PeerDown":     func(s *Stage) { s.PeerDown(1, nil); s.PeerDown(2, nil) },
		"Complete":     func(s *Stage) { s.Complete("other", 1) },
		"Fail":         func(s *Stage) { s.Fail("other", nil) },
		"FailFunc":     func(s *Stage) { s.FailFunc(func(string) bool { return s.Len() >= 0 }, nil) },
		"FailAll":      func(s *Stage) { s.FailAll(nil) },
		"Sweep":        func(s *Stage) { s.Sweep() },
		"Advance":      func(s *Stage) { s.Clock.Advance(2 * time.Hour) },
		"Session.End":  func(s *Stage) { s.Session.End(nil); s.Session.Len() },
		"looks": func(s *Stage) {
			for p := range s.All() {
				s.Get(p.Key)
				s.Fail(p.Key, nil)
			}
			s.Len()
			s.Stats()
		},
		"Wait": func(s *Stage) { _, _ = s.Wait(canceled, "w", OfThree, nil) },
		"Wait with a send": func(s *Stage) {
			_, _ = s.Wait(context.Background(), "w", OfThree, func() error { s.Fail("w", nil); return nil })
		},
		"Shutdown": func(s *Stage) { _ = s.Shutdown(canceled) },
		"Close":    func(s *Stage) { _ = s.Close(); s.Done() },
	}
	for _, ending := range Endings {
		for name, call := range calls {
			for _, executor := range []func(func()){nil, func(run func()) { run() }}[:Sized(2, 1)] {
				called := map[string]int{}
				s := NewStage(Options{Executor: executor})
				s.Park(t, "k", func(Outcome[string]) { called["k"]++; call(s); call(s) })
				require.NoError(t, s.Add("other", OfThree, func(Outcome[string]) { called["other"]++; call(s) }))
				ending.Run(s, "k")
				require.Equal(t, 1, called["k"], "%s, then %s", ending.Name, name)
				require.NoError(t, s.Close())
				require.Equal(t, 1, called["other"], "%s, then %s", ending.Name, name)
				<-s.Done()
				Audit(t, s.WaitingList)
			}
		}
	}
}

func TestCallback_ThatEndsTheNextOnesSkipsNoneAndTouchesNothingNew(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		s := build(Options{})
		calls, added := map[int]int{}, 0
		const n = 40
		for i := range n {
			key := 11 + (i*7)%n
			s.park(t, key, func(out Outcome[int]) {
				calls[out.Key]++
				assert.Equal(t, w.end, out.End)
				assert.Equal(t, added, s.Len(), "all are claimed before the first is called")
				if i%10 == 0 {
					s.FailAll(nil)
					s.Sweep()
					s.reach(1000)
					added = 0
					if s.add(2000+key, Ignore) == nil {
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
		s.audit(t)
	})
}

// The callbacks end the next entry, by every means, and add new ones.
func TestBatch_SkipsNoneCallsNoneTwiceAndTouchesNothingNew(t *testing.T) {
	n := Sized(300, 30)
	for name, run := range passes {
		t.Run(name, func(t *testing.T) {
			clock := NewFakeClock(FakeStart)
			l, s := New[int](Options{Clock: clock}), new(Session)
			ended := map[int]int{}
			for i := range n {
				require.NoError(t, l.Add(i, OfThree, func(out Outcome[int]) {
					ended[out.Key]++
					next := (out.Key + 1) % n
					require.Equal(t, AckUnknown, l.Ack(next, 2), "all are claimed before one is called")
					require.False(t, l.Fail(next, nil))
					require.Zero(t, l.AckBatch([]int{next, out.Key}, 3))
					if name != "Close" {
						require.NoError(t, l.Add(n+out.Key, OfOthers, func(Outcome[int]) { t.Error("a new one was touched") }))
					}
				}, InSession(s), Timeout(time.Hour)))
				l.Ack(i, 1)
			}
			require.Equal(t, n, run(l, clock, s, n))
			require.Len(t, ended, n)
			for key, times := range ended {
				require.Equal(t, 1, times, "key %d", key)
			}
			if name == "Close" {
				return
			}
			require.Equal(t, n, l.Len())
			Audit(t, l)
		})
	}
}

func TestCallback_ThatShutsDownWaitsForTheOthersOnly(t *testing.T) {
	for _, ending := range Endings {
		s := NewStage(Options{})
		var err error = ErrTest
		s.Park(t, "k", func(Outcome[string]) { err = s.Shutdown(context.Background()) })
		ending.Run(s, "k")
		require.NoError(t, err, ending.Name)
		<-s.Done()
	}
}

// A chain of callbacks, each ending the next, is as deep as the caller makes it.
func TestCallback_LongChainOfEndsIsAsDeepAsItsCallerMakesIt(t *testing.T) {
	n := Sized(10_000, 200)
	l := New[int](Options{ManualSweep: true})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) { called++; l.Ack(out.Key+1, 1) }))
	}
	l.Ack(0, 1)
	require.Equal(t, n, called)
}

func TestCallback_ThatTakesTheCallersReadLockNeedsAnExecutor(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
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
		s.audit(t)
	})
}

func TestCallback_OfTwoListsThatAckEachOther(t *testing.T) {
	a, b := New[int](Options{ManualSweep: true}), New[string](Options{ManualSweep: true})
	var calls atomic.Int32
	Collide(Rounds(10_000), func() {
		calls.Store(0)
		require.NoError(t, a.Add(1, Majority(1), func(Outcome[int]) { b.Ack("x", 1); calls.Add(1) }))
		require.NoError(t, b.Add("x", Majority(1), func(Outcome[string]) { a.Ack(1, 1); calls.Add(1) }))
	}, func() { require.EqualValues(t, 2, calls.Load()) },
		func() { a.Ack(1, 1) }, func() { b.Ack("x", 1) })
}
