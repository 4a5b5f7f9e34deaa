package waitlist_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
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
	const n = 300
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
			for _, executor := range []func(func()){nil, func(run func()) { run() }} {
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

func TestCallback_TwoThatAckEachOtherBothComplete(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	same, other := sameShard(l, 2), 1
	for ShardOf(l, other) == ShardOf(l, 0) {
		other++
	}
	for name, keys := range map[string][2]int{
		"same shard":   {same[0], same[1]},
		"other shards": {0, other},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := keys[0], keys[1]
			var calls atomic.Int32
			both := Majority(1, 2)
			Collide(Rounds(20_000), func() {
				calls.Store(0)
				// Each needs an ack from its own reader and one from the other's callback, or
				// from its reader twice.
				rule := AtLeastOf(1, both, All(3))
				require.NoError(t, l.Add(a, rule, func(Outcome[int]) { l.Ack(b, 3); calls.Add(1) }))
				require.NoError(t, l.Add(b, rule, func(Outcome[int]) { l.Ack(a, 3); calls.Add(1) }))
			}, func() {
				require.EqualValues(t, 2, calls.Load())
				require.Zero(t, l.Len())
			},
				func() { l.Ack(a, 1); l.Ack(a, 2) },
				func() { l.Ack(b, 1); l.Ack(b, 2) },
			)
		})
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
	const n = 10_000
	l := New[int](Options{ManualSweep: true})
	called := 0
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) { called++; l.Ack(out.Key+1, 1) }))
	}
	l.Ack(0, 1)
	require.Equal(t, n, called)
}

func TestCallback_ThatTakesTheCallersReadLockNeedsAnExecutor(t *testing.T) {
	for _, ending := range Endings {
		t.Run(ending.Name, func(t *testing.T) {
			var mu sync.RWMutex
			var ran sync.WaitGroup
			s := NewStage(Options{Executor: func(run func()) { ran.Go(run) }})
			s.Park(t, "k", func(Outcome[string]) {
				mu.RLock()
				defer mu.RUnlock()
			})

			mu.RLock()
			ran.Go(func() {
				mu.Lock() // with a writer waiting, no new reader gets in
				defer mu.Unlock()
			})
			for mu.TryRLock() {
				mu.RUnlock()
				runtime.Gosched()
			}
			ending.Run(s, "k")
			mu.RUnlock()
			ran.Wait()
			require.NoError(t, s.Close())
			<-s.Done()
		})
	}
}

func TestCapacity_EveryRefusalLeavesItAsItWas(t *testing.T) {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	var ended Session
	ended.End(nil)
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Capacity: 3, Clock: clock})
	require.NoError(t, l.Add(0, OfThree, Ignore))
	exits := func(f func()) {
		done := make(chan struct{})
		go func() { defer close(done); f() }()
		<-done
	}
	refusals := map[string]func(){
		"duplicate":       func() { require.ErrorIs(t, l.Add(0, OfThree, Ignore), ErrDuplicateKey) },
		"invalid":         func() { require.ErrorIs(t, l.Add(9, Quorum{}, Ignore), ErrInvalidQuorum) },
		"nil callback":    func() { require.ErrorIs(t, l.Add(9, OfThree, nil), ErrNilCallback) },
		"no time left":    func() { require.ErrorIs(t, l.Add(9, OfThree, Ignore, Timeout(0)), ErrTimeout) },
		"session ended":   func() { require.ErrorIs(t, l.Add(9, OfThree, Ignore, InSession(&ended)), ErrSessionEnded) },
		"wide, duplicate": func() { require.ErrorIs(t, l.Add(0, All(Span(0, 100)...), Ignore), ErrDuplicateKey) },
		"context over": func() {
			_, err := l.Wait(over, 9, OfThree, nil)
			require.ErrorIs(t, err, context.Canceled)
		},
	}
	canceled := map[string]func(){
		"failing send": func() {
			_, err := l.Wait(context.Background(), 9, OfThree, func() error { return ErrTest })
			require.ErrorIs(t, err, ErrTest)
		},
		"panicking send": func() {
			require.PanicsWithValue(t, "send", func() {
				_, _ = l.Wait(context.Background(), 9, OfThree, func() error { panic("send") })
			})
		},
		"exiting send": func() {
			exits(func() {
				_, _ = l.Wait(context.Background(), 9, OfThree, func() error { runtime.Goexit(); return nil })
			})
		},
	}
	for name, refused := range refusals {
		before := l.Stats()
		refused()
		after := l.Stats()
		before.Refused++
		require.Equal(t, before, after, name)
		RequireRoom(t, l, 2)
	}
	for name, cancel := range canceled {
		before := l.Stats()
		cancel()
		after := l.Stats()
		before.Added++
		before.SendFailed++
		require.Equal(t, before, after, name)
		RequireRoom(t, l, 2)
	}
	require.NoError(t, l.Close())
	require.ErrorIs(t, l.Add(9, OfThree, Ignore), ErrClosed)
	require.Zero(t, CapacityInUse(l))
	Audit(t, l)
}

func TestCapacity_EveryEndGivesItBackBeforeTheCallback(t *testing.T) {
	for _, ending := range Endings {
		s := NewStage(Options{Capacity: 1})
		var err error = ErrTest
		s.Park(t, "k", func(Outcome[string]) { err = s.Add("next", OfOthers, Ignore) })
		require.ErrorIs(t, s.Add("other", OfThree, Ignore), ErrFull)
		ending.Run(s, "k")
		if ending.End == EndClosed {
			require.ErrorIs(t, err, ErrClosed, ending.Name)
		} else {
			require.NoError(t, err, ending.Name)
		}
		Audit(t, s.WaitingList)
	}
}

func TestCapacity_IsExactUnderConcurrency(t *testing.T) {
	l := New[int](Options{Capacity: 5, ManualSweep: true})
	var key, added atomic.Int64
	racer := func() {
		for range 3 {
			if l.Add(int(key.Add(1)), OfThree, Ignore) == nil {
				added.Add(1)
			}
		}
	}
	Collide(Rounds(5_000), func() { added.Store(0) }, func() {
		require.EqualValues(t, 5, added.Load(), "twelve tried, five fit, and none of the five was turned away")
		require.Equal(t, 5, l.FailAll(nil))
	}, racer, racer, racer, racer)
	Audit(t, l)
}

func TestShutdown_OfAnEmptyListReturnsAtOnce(t *testing.T) {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	for name, closing := range map[string]func(l *WaitingList[int]) error{
		"Shutdown":              func(l *WaitingList[int]) error { return l.Shutdown(context.Background()) },
		"Shutdown, ctx over":    func(l *WaitingList[int]) error { return l.Shutdown(over) },
		"Close":                 func(l *WaitingList[int]) error { return l.Close() },
		"Close, then Shutdown":  func(l *WaitingList[int]) error { return errors.Join(l.Close(), l.Shutdown(context.Background())) },
		"Shutdown, then Close":  func(l *WaitingList[int]) error { return errors.Join(l.Shutdown(context.Background()), l.Close()) },
		"Shutdown and Shutdown": func(l *WaitingList[int]) error { return errors.Join(l.Shutdown(over), l.Shutdown(over)) },
	} {
		for _, used := range []bool{false, true} {
			clock := NewFakeClock(FakeStart)
			l := New[int](Options{Clock: clock})
			if used {
				require.NoError(t, l.Add(1, Majority(1), Ignore))
				l.Ack(1, 1)
			}
			early := l.Done()
			require.False(t, IsClosed(early))
			require.NoError(t, closing(l), name)
			require.True(t, IsClosed(early), name)
			require.True(t, IsClosed(l.Done()), name)
			require.Zero(t, clock.Armed(), "its timer is gone")

			require.ErrorIs(t, l.Add(1, OfThree, Ignore), ErrClosed)
			require.ErrorIs(t, l.Add(1, OfThree, Ignore), ErrNotParked)
			_, err := l.Wait(t.Context(), 1, OfThree, func() error { t.Error("sent"); return nil })
			require.ErrorIs(t, err, ErrClosed)
			require.Equal(t, AckUnknown, l.Ack(1, 1))
			require.Zero(t, l.Sweep()+l.FailAll(nil)+l.PeerDown(1, nil))
		}
	}
}

func TestShutdown_RacingTheLastCompletionReturns(t *testing.T) {
	for name, last := range map[string]func(l *WaitingList[int]){
		"Ack":     func(l *WaitingList[int]) { l.Ack(1, 1) },
		"FailAll": func(l *WaitingList[int]) { l.FailAll(nil) },
		"Close":   func(l *WaitingList[int]) { _ = l.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			var l *WaitingList[int]
			var called atomic.Int32
			var err error
			n := 10_000
			if name == "Ack" {
				n = 100_000
			}
			Collide(Rounds(n), func() {
				l = New[int](Options{ManualSweep: true})
				called.Store(0)
				require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { called.Add(1) }))
			}, func() {
				require.NoError(t, err)
				require.EqualValues(t, 1, called.Load())
				<-l.Done()
			},
				func() { err = l.Shutdown(context.Background()) },
				func() { last(l) },
				func() { <-l.Done() },
			)
		})
	}
}

func TestShutdown_GivesBackWhatIsParkedWhenItsPatienceEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{Timeout: 5 * time.Minute})
		start := time.Now()
		var outs Outcomes[int]
		for i := range 70 {
			require.NoError(t, l.Add(i, OfThree, func(out Outcome[int]) {
				assert.Equal(t, time.Second, time.Since(start))
				outs.Note(out)
			}))
		}
		cause := errors.New("not today")
		ctx, cancel := context.WithTimeoutCause(context.Background(), time.Second, cause)
		defer cancel()
		err := l.Shutdown(ctx)
		require.Equal(t, time.Second, time.Since(start))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, cause)
		require.ErrorContains(t, err, "70")
		list := outs.Take()
		require.Len(t, list, 70)
		for _, out := range list {
			require.Equal(t, EndClosed, out.End)
			require.ErrorIs(t, out.Err, ErrClosed)
			require.NotErrorIs(t, out.Err, ErrNotParked)
		}
		require.EqualValues(t, 70, l.Stats().Closed)
		require.NoError(t, l.Shutdown(ctx), "this call has given nothing back")
		<-l.Done()
	})
}

func TestShutdown_WaitsForWhatIsParkedAndRefusesWhatIsNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var outs Outcomes[int]
		for i := range 3 {
			require.NoError(t, l.Add(i, Majority(1), outs.Note))
		}
		var errs [2]error
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { errs[i] = l.Shutdown(context.Background()) })
		}
		synctest.Wait()
		require.ErrorIs(t, l.Add(9, OfThree, Ignore), ErrClosed)
		require.Equal(t, AckDecided, l.Ack(0, 1))
		require.Equal(t, EndReached, outs.One(t).End)
		require.True(t, l.Fail(1, nil))
		outs.One(t)
		time.Sleep(10 * time.Second) // the last one times out
		synctest.Wait()
		require.Equal(t, EndTimedOut, outs.One(t).End)
		wg.Wait()
		require.NoError(t, errors.Join(errs[:]...))
		<-l.Done()
	})
}

func TestClose_DuringShutdownGivesBackInItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var outs Outcomes[int]
		require.NoError(t, l.Add(1, OfThree, outs.Note))
		errs := make(chan error, 1)
		go func() { errs <- l.Shutdown(context.Background()) }()
		synctest.Wait()
		require.NoError(t, l.Close())
		require.NoError(t, <-errs, "Close has given it back, not this call")
		require.Equal(t, EndClosed, outs.One(t).End)
	})
}

func TestClose_AddRacingItIsRefusedOrEnded(t *testing.T) {
	for name, closing := range map[string]func(l *WaitingList[int]){
		"Close":    func(l *WaitingList[int]) { _ = l.Close() },
		"Shutdown": func(l *WaitingList[int]) { _ = l.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			clock := NewFakeClock(FakeStart)
			var l *WaitingList[int]
			var errs [2]error
			var called [2]atomic.Int32
			key := 0
			add := func(i int) func() {
				return func() {
					errs[i] = l.Add(key+i, Majority(1), func(Outcome[int]) { called[i].Add(1) })
					l.Ack(key+i, 1)
				}
			}
			n := 20_000
			if name == "Close" {
				n = 100_000
			}
			Collide(Rounds(n), func() {
				key += 2
				l = New[int](Options{Clock: clock})
				called[0].Store(0)
				called[1].Store(0)
			}, func() {
				for i, err := range errs {
					if err == nil {
						require.EqualValues(t, 1, called[i].Load())
					} else {
						require.ErrorIs(t, err, ErrClosed)
						require.Zero(t, called[i].Load())
					}
				}
				require.Zero(t, l.Len())
				require.Zero(t, clock.Armed(), "a timer outlives its list")
				require.True(t, IsClosed(l.Done()))
			}, add(0), add(1), func() { closing(l) })
		})
	}
}

// Once one call was refused because the list is closed, every later one is, under whatever key.
func TestClose_RefusesEverybodyAfterTheFirst(t *testing.T) {
	for name, closing := range map[string]func(l *WaitingList[int]){
		"Close":    func(l *WaitingList[int]) { _ = l.Close() },
		"Shutdown": func(l *WaitingList[int]) { _ = l.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			var l *WaitingList[int]
			var refused atomic.Bool
			var accepted atomic.Int32 // after somebody was refused
			adder := func(from int) func() {
				return func() {
					for key, late := from, 0; key < from+64 && late < 10; key++ {
						if refused.Load() {
							late++
						}
						switch err := l.Add(key, Majority(1), Ignore); {
						case errors.Is(err, ErrClosed):
							refused.Store(true)
						default:
							l.Ack(key, 1)
							if late > 0 {
								accepted.Add(1)
							}
						}
					}
				}
			}
			Collide(Rounds(20_000), func() {
				l = New[int](Options{ManualSweep: true})
				refused.Store(false)
			}, func() { require.Zero(t, accepted.Load()) },
				adder(0), adder(1<<20), func() { closing(l) })
		})
	}
}

// The list is closing, and the last callback wants to wait until it is closed.
func TestShutdown_InTheLastCallbackOfAClosingListReturns(t *testing.T) {
	for _, ending := range Endings {
		for _, n := range []int{1, 3 * 8} {
			synctest.Test(t, func(t *testing.T) {
				s := NewStage(Options{Shards: 1})
				called := 0
				for i := range n {
					opts := []AddOption{InSession(s.Session)}
					if n > 1 && ending.End != EndSession { // ended wholesale, if all are
						opts = nil
					}
					if i > 0 && !ending.All {
						break
					}
					key := "k" + strings.Repeat("x", i)
					require.NoError(t, s.Add(key, OfThree, func(Outcome[string]) {
						called++
						assert.NoError(t, s.Shutdown(context.Background()))
					}, opts...))
				}
				parked := s.Len()
				first := make(chan error)
				go func() { first <- s.Shutdown(context.Background()) }()
				synctest.Wait()
				require.ErrorIs(t, s.Add("late", OfThree, Ignore), ErrClosed)
				ending.Run(s, "k")
				require.NoError(t, <-first, "this call has given nothing back")
				require.Equal(t, parked, called, ending.Name)
				<-s.Done()
			})
		}
	}
}

func TestDone_WaitsForCallbacksThatHaveBegun(t *testing.T) {
	for name, end := range map[string]func(l *WaitingList[int]){
		"Ack":     func(l *WaitingList[int]) { l.Ack(1, 1) },
		"FailAll": func(l *WaitingList[int]) { l.FailAll(nil) },
	} {
		for fate, leave := range map[string]func(){"returns": func() {}, "exits": runtime.Goexit, "panics": func() { panic("callback") }} {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{OnPanic: func(_, _ any, _ []byte) {}})
				release := make(chan struct{})
				require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { <-release; leave() }))
				go end(l)
				synctest.Wait()
				require.NoError(t, l.Shutdown(context.Background()), "nothing is parked")
				require.NoError(t, l.Close())
				synctest.Wait()
				require.False(t, IsClosed(l.Done()), "%s: %s", name, fate)
				require.Equal(t, 1, l.Stats().Running)
				close(release)
				<-l.Done()
				require.Zero(t, l.Stats().Running)
			})
		}
	}
}

func TestDone_WaitsForTheSweepThatIsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{})
		for i := range 2 {
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { <-release }, Timeout(time.Second)))
		}
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.False(t, IsClosed(l.Done()))
		release <- struct{}{}
		synctest.Wait()
		require.False(t, IsClosed(l.Done()), "one more to call")
		release <- struct{}{}
		<-l.Done()
	})
}

// The callback is back, but the sweep that handed it over is not.
func TestDone_WaitsForTheSweepWhoseExecutorHasNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		l := New[int](Options{Executor: func(run func()) { run(); <-release }})
		require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Second)))
		time.Sleep(2 * time.Second)
		require.NoError(t, l.Close())
		require.Zero(t, l.Stats().Running)
		require.False(t, IsClosed(l.Done()))
		close(release)
		<-l.Done()
	})
}

func TestDone_WaitsForWhatTheExecutorHolds(t *testing.T) {
	var queue []func()
	l := New[int](Options{Executor: func(run func()) { queue = append(queue, run) }})
	called := 0
	for i := range 3 {
		require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { called++ }))
	}
	require.NoError(t, l.Close())
	require.Len(t, queue, 3)
	for _, run := range queue {
		require.False(t, IsClosed(l.Done()))
		run()
		run()
	}
	require.True(t, IsClosed(l.Done()))
	require.Equal(t, 3, called)
}

func TestDone_NotInsideTheLastCallback(t *testing.T) {
	l := New[int](Options{})
	require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) {
		require.NoError(t, l.Close())
		require.NoError(t, l.Shutdown(context.Background()))
		require.False(t, IsClosed(l.Done()))
	}))
	require.NoError(t, l.Close())
	require.True(t, IsClosed(l.Done()))
}

// The timer has begun to fire when the list is closed.
func TestDone_WithTheTimerInFlight(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	var l *WaitingList[int]
	var called atomic.Int32
	Collide(Rounds(20_000), func() {
		called.Store(0)
		l = New[int](Options{Clock: clock})
		require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) { called.Add(1) }, Timeout(time.Second)))
	}, func() {
		require.EqualValues(t, 1, called.Load())
		require.True(t, IsClosed(l.Done()))
		require.Zero(t, clock.Armed())
	},
		func() { clock.Advance(time.Second) },
		func() { _ = l.Close() },
	)
}
