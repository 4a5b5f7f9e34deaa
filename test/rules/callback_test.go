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
	"Wait with a send": func(s *stand) {
		if l, ok := s.subject.(hashedSubject); ok {
			_, _ = l.Wait(context.Background(), 99, OfThree, func() error { l.Fail(99, nil); return nil })
		}
	},
	"Shutdown": func(s *stand) { _ = s.Shutdown(over()) },
	"Close":    func(s *stand) { _ = s.Close(); s.Done() },
}

// waysByKey end one entry of a WaitingList. Those marked with endsAll end the other entries too.
var waysByKey = []struct {
	name    string
	end     End
	endsAll bool
	run     func(l hashedSubject, key int)
}{
	{"Ack", EndReached, false, func(l hashedSubject, key int) { l.Ack(key, 1); l.Ack(key, 9) }},
	{"AckWith", EndReached, false, func(l hashedSubject, key int) { l.AckWith(key, 1, "a"); l.AckWith(key, 9, "b") }},
	{"AckBatch", EndReached, false, func(l hashedSubject, key int) { l.Ack(key, 1); l.AckBatch([]int{key}, 9) }},
	{"Nack", EndUnreachable, false, func(l hashedSubject, key int) { l.Nack(key, 1, ErrTest) }},
	{"Complete", EndCompleted, false, func(l hashedSubject, key int) { l.Complete(key, "value") }},
	{"Fail", EndFailed, false, func(l hashedSubject, key int) { l.Fail(key, ErrTest) }},
	{"FailFunc", EndFailed, false, func(l hashedSubject, key int) {
		l.FailFunc(func(k int) bool { return l.Len() > 0 && k == key }, ErrTest)
	}},
	{"Fail in a loop", EndFailed, false, func(l hashedSubject, key int) {
		for p := range l.All() {
			l.Get(p.Key)
			l.Fail(key, ErrTest)
		}
	}},
	{"PeerDown", EndUnreachable, true, func(l hashedSubject, _ int) { l.PeerDown(1, nil); l.PeerUp(1) }},
}

// Each case parks the entries 20 and 21, and ends either 20 or both. Their callbacks make one call.
func TestCallback_OfEveryEndOfBothListsMayCallEverything(t *testing.T) {
	test := func(t *testing.T, build func(Options) *stand, w way, endsBoth bool) {
		// otherEnd is how the call ends entry 21, or 0 if that is not checked.
		try := func(name string, call func(*stand), otherEnd End) {
			if endsBoth { // entry 21 is claimed before the first callback runs
				otherEnd = w.end
			}
			for _, executor := range []func(func()){nil, func(run func()) { run() }}[:Sized(2, 1)] {
				s := build(Options{Executor: executor})
				var first, second Outcomes[int]
				s.park(t, 20, func(out Outcome[int]) { first.Note(out); call(s); call(s) })
				s.park(t, 21, func(out Outcome[int]) { second.Note(out); call(s) })
				w.run(s)
				require.Equal(t, []int{20}, first.Keys(), name)
				closed := w.end == EndClosed || name == "Shutdown" || name == "Close"
				require.Equal(t, closed, s.add(5000, Ignore) != nil, name)
				require.NoError(t, s.Close())
				<-s.Done()
				out, other := first.One(t), second.One(t)
				require.Equal(t, w.end, out.End, name)
				if otherEnd != 0 {
					require.Equal(t, otherEnd, other.End, name)
				}
				s.audit(t)
			}
		}
		for name, call := range callable {
			try(name, call, 0)
		}
		for _, inner := range waysByKey {
			try(inner.name, func(s *stand) {
				if l, ok := s.subject.(hashedSubject); ok {
					inner.run(l, 21)
				}
			}, inner.end)
		}
	}
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) { test(t, build, w, true) })
	for _, w := range waysByKey {
		t.Run("by key/"+w.name, func(t *testing.T) {
			run := func(s *stand) int { w.run(s.subject.(hashedSubject), 20); return -1 }
			test(t, kinds[0].stand, way{w.name, w.end, run}, w.endsAll)
		})
	}
}

func TestCallback_ThatEndsTheNextOnesSkipsNoneAndTouchesNothingNew(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		s := build(Options{})
		calls, added := map[int]int{}, 0
		n := Sized(300, 40)
		for i := range n {
			key := 11 + (i*7)%n
			s.park(t, key, func(out Outcome[int]) {
				calls[out.Key]++
				assert.Equal(t, w.end, out.End)
				assert.Equal(t, added, s.Len(), "all are claimed before the first is called")
				if l, ok := s.subject.(hashedSubject); ok {
					next := 11 + (out.Key-10)%n
					assert.Equal(t, AckUnknown, l.Ack(next, 1))
					assert.False(t, l.Fail(next, nil))
					assert.Zero(t, l.AckBatch([]int{next, out.Key}, 9))
				}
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
