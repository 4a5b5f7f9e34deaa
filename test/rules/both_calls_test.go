package rules

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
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

func TestPanic_OfOneCallbackStopsNoOtherAndTheFirstGoesOn(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		for bad := range 3 {
			s := build(Options{Timeout: time.Hour})
			var outs Outcomes[int]
			for i := range 10 {
				s.park(t, 11+i, func(out Outcome[int]) {
					outs.Note(out)
					if i%3 == bad {
						panic(out.Key)
					}
				})
			}
			how, value := OutcomeOf(func() { w.run(s) })
			require.Equal(t, Panics, how)
			require.Contains(t, []int{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}, value)
			require.Equal(t, bad, (value.(int)-11)%3, "one of those that panicked")
			if w.end == EndReached {
				require.Equal(t, 11+bad, value, "the first in order")
			}
			require.Len(t, outs.Take(), 10)
			require.EqualValues(t, []uint64{4, 3, 3}[bad], s.Stats().CallbackPanics)
			s.audit(t)
			if w.end == EndClosed {
				<-s.Done()
				continue
			}
			for i := range 10 { // the list and its sweeper go on
				require.NoError(t, s.add(2000+i, outs.Note, Timeout(time.Minute)))
			}
			s.clock.Advance(time.Minute)
			require.Len(t, outs.Take(), 10)
		}
	})
}

func TestOnPanic_IsToldOfEachAndItEndsThere(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		var told [][2]any
		s := build(Options{OnPanic: func(key, value any, stack []byte) {
			assert.Contains(t, string(stack), "PanicsWithKey")
			told = append(told, [2]any{key, value})
		}})
		var outs Outcomes[int]
		for i := range 10 {
			if i == 0 || i == 7 {
				s.park(t, 11+i, PanicsWithKey)
			} else {
				s.park(t, 11+i, outs.Note)
			}
		}
		how, _ := OutcomeOf(func() { w.run(s) })
		require.Equal(t, Returns, how)
		require.ElementsMatch(t, [][2]any{{11, "key 11"}, {18, "key 18"}}, told)
		require.Len(t, outs.Take(), 8)
		require.EqualValues(t, 2, s.Stats().CallbackPanics)
		s.audit(t)
	})
}

func TestGoexit_TakesEffectAfterTheOthersAndIsNotReported(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		s := build(Options{Timeout: time.Hour, OnPanic: func(any, any, []byte) { t.Error("a Goexit is not reported") }})
		var outs Outcomes[int]
		for i := range 10 {
			s.park(t, 11+i, func(out Outcome[int]) {
				outs.Note(out)
				if i%4 == 0 {
					runtime.Goexit()
				}
			})
		}
		how, _ := OutcomeOf(func() { w.run(s) })
		require.Equal(t, Exits, how)
		require.Len(t, outs.Take(), 10)
		require.Zero(t, s.Stats().CallbackPanics)
		s.audit(t)
		if w.end != EndClosed {
			for key := range 3 {
				require.NoError(t, s.add(5000+key, outs.Note))
			}
			s.reach(5001)
			s.clock.Advance(time.Hour)
			require.Len(t, outs.Take(), 3)
			require.NoError(t, s.Close())
		}
		<-s.Done()
	})
}

func TestExecutor_OfBothListsGetsOneRunPerCallbackInOrder(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		synctest.Test(t, func(t *testing.T) {
			var runs []func()
			var s *stand
			s = build(Options{Capacity: 4, Executor: func(run func()) {
				s.Len() // no lock is held
				runs = append(runs, run)
			}})
			var outs Outcomes[int]
			for _, key := range []int{13, 11, 12} {
				require.NoError(t, s.add(key, outs.Note))
			}
			go func() {
				out, err := s.wait(t.Context(), 14)
				assert.NoError(t, err)
				assert.Equal(t, EndReached, out.End)
			}()
			synctest.Wait()
			require.ErrorIs(t, s.add(19, outs.Note), ErrFull)
			require.Equal(t, 4, s.reach(15))
			synctest.Wait()
			require.Len(t, runs, 3, "the Wait needs no executor")
			require.Empty(t, outs.Keys())
			require.Equal(t, 3, s.Stats().Running)
			for key := range 4 {
				require.NoError(t, s.add(20+key, Ignore), "free as soon as it is claimed")
			}
			require.NoError(t, s.Close())
			require.Len(t, runs, 7)
			for _, run := range runs {
				require.False(t, IsClosed(s.Done()), "not all is called")
				run()
				run() // does nothing
			}
			<-s.Done()
			require.Equal(t, []int{11, 12, 13}, outs.Keys())
			s.audit(t)
		})
	})
}

func TestExecutor_ThatPanicsOrExitsLosesNoCallback(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		for how, unwind := range map[Fate]func(){Panics: func() { panic("executor") }, Exits: runtime.Goexit} {
			for _, before := range []bool{true, false} {
				s := build(Options{Executor: func(run func()) {
					if !before {
						run()
					}
					unwind()
				}})
				var outs Outcomes[int]
				for _, key := range []int{12, 11, 13} {
					require.NoError(t, s.add(key, outs.Note))
				}
				got, value := OutcomeOf(func() { s.reach(13) })
				require.Equal(t, how, got)
				require.Equal(t, map[Fate]any{Panics: "executor"}[how], value)
				require.Equal(t, []int{11, 12, 13}, outs.Keys())
				s.audit(t)
			}
		}
	})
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

func TestWait_IsWokenByEveryEndBeforeAnyCallback(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		for _, executor := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				opts := Options{OnEnd: func(Ended) {}}
				gate := make(chan struct{})
				if executor {
					opts.Executor = func(run func()) { go func() { <-gate; run() }() }
				}
				s := build(opts)
				s.park(t, 11, func(Outcome[int]) { <-gate })
				var out Outcome[int]
				var err error
				go func() { out, err = s.wait(t.Context(), 12, InSession(s.session), Timeout(time.Hour)) }()
				synctest.Wait()
				s.park(t, 13, func(Outcome[int]) { <-gate })
				require.Equal(t, 3, s.session.Len())
				go w.run(s)
				synctest.Wait()
				require.Equal(t, w.end, out.End)
				require.Equal(t, 12, out.Key)
				require.Equal(t, out.Err, err)
				require.Equal(t, w.end == EndReached, err == nil)
				require.Zero(t, s.session.Len())
				require.NotZero(t, s.Stats().Running)
				close(gate)
				require.NoError(t, s.Close())
				<-s.Done()
				synctest.Wait()
				s.audit(t)
			})
		}
	})
}

func TestWait_EndsWithItsContextAndWithNothingElse(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		synctest.Test(t, func(t *testing.T) {
			s := build(Options{Capacity: 1, Clock: SystemClock()})
			cause := errors.New("client hung up")
			ctx, cancel := context.WithCancelCause(t.Context())
			var out Outcome[int]
			var err error
			go func() { out, err = s.wait(ctx, 15) }()
			synctest.Wait()
			require.Equal(t, 1, s.Len())
			cancel(cause)
			synctest.Wait()
			require.Equal(t, EndCanceled, out.End)
			require.Equal(t, 15, out.Key)
			require.Equal(t, err, out.Err)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, err, cause)
			require.NotErrorIs(t, err, ErrNotParked, "it was parked")
			require.Zero(t, s.Len(), "and is gone")

			begun := time.Now()
			hour, stop := context.WithTimeout(t.Context(), time.Hour)
			defer stop()
			go func() {
				time.Sleep(time.Minute)
				for p := range s.All() {
					assert.Greater(t, p.Deadline.Sub(begun), 100*365*24*time.Hour)
				}
			}()
			out, err = s.wait(hour, 15)
			require.Equal(t, time.Hour, time.Since(begun), "its ctx alone bounds it")
			require.Equal(t, EndCanceled, out.End)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, ErrTimeout)
			out, err = s.wait(hour, 15)
			require.Zero(t, out.End, "over before it was parked")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, ErrNotParked)
			require.EqualValues(t, 2, s.Stats().Canceled)

			require.Zero(t, s.reach(15), "nobody is bothered by what comes too late")
			require.NoError(t, s.Close())
			out, err = s.wait(t.Context(), 17)
			require.Zero(t, out.End)
			require.ErrorIs(t, err, ErrClosed)
			require.ErrorIs(t, err, ErrNotParked)
			s.audit(t)
		})
	})
}
