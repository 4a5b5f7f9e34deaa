package rules

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// passes are the calls that end several entries. Each ends all that are parked under
// the keys 0 to n-1, which have had an ack from 1.
var passes = map[string]func(l *WaitingList[int], clock *FakeClock, s *Session, n int) int{
	"FailAll": func(l *WaitingList[int], _ *FakeClock, _ *Session, _ int) int { return l.FailAll(ErrTest) },
	"PeerDown": func(l *WaitingList[int], _ *FakeClock, _ *Session, _ int) int {
		return l.PeerDown(3, ErrTest) + l.PeerDown(2, ErrTest)
	},
	"FailFunc": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int {
		return l.FailFunc(func(key int) bool { return key < n }, ErrTest)
	},
	"AckBatch": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int {
		keys := make([]int, n)
		for i := range keys {
			keys[i] = i
		}
		return l.AckBatch(keys, 2)
	},
	"sweep": func(_ *WaitingList[int], clock *FakeClock, _ *Session, n int) int { clock.Advance(time.Hour); return n },
	"End":   func(_ *WaitingList[int], _ *FakeClock, s *Session, _ int) int { return s.End(ErrTest) },
	"Close": func(l *WaitingList[int], _ *FakeClock, _ *Session, n int) int { _ = l.Close(); return n },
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
