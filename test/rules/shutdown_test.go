package rules

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestShutdown_OfAnEmptyListReturnsAtOnce(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		calls := map[string]func(f *fixture) error{
			"Shutdown":           func(f *fixture) error { return f.Shutdown(t.Context()) },
			"Shutdown, canceled": func(f *fixture) error { return f.Shutdown(canceledContext()) },
			"Close":              (*fixture).Close,
		}
		for name, first := range calls {
			for _, used := range []bool{false, true} {
				f := build(Options{})
				if used {
					require.NoError(t, f.add(11, kit.Ignore))
					f.reachUpTo(11)
				}
				early := f.Done()
				require.False(t, kit.IsClosed(early))
				require.NoError(t, first(f), name)
				require.True(t, kit.IsClosed(early) && kit.IsClosed(f.Done()), name)
				require.Zero(t, f.clock.Armed(), "the list's timer must be stopped")
				for again, call := range calls {
					require.NoError(t, call(f), "%s, then %s", name, again)
				}

				require.ErrorIs(t, f.add(12, kit.Ignore), ErrClosed)
				require.ErrorIs(t, f.add(12, kit.Ignore), ErrNotParked)
				require.Zero(t, f.reachUpTo(13)+f.Sweep()+f.FailAll(nil))
				if l, ok := f.eitherList.(keyedList); ok {
					_, err := l.Wait(t.Context(), 1, kit.MajorityOf3, func() error { t.Error("a rejected Wait called send"); return nil })
					require.ErrorIs(t, err, ErrClosed)
					require.Equal(t, AckUnknown, l.Ack(1, 1))
					require.Zero(t, l.PeerDown(1, nil))
				}
			}
		}
	})
}

func TestShutdown_WaitsForParkedRequestsAndRejectsNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var outs kit.Recorder[int]
		for i := range 3 {
			require.NoError(t, l.Add(i, Majority(1), outs.Record))
		}
		var errs [2]error
		var wg sync.WaitGroup
		for i := range errs {
			wg.Go(func() { errs[i] = l.Shutdown(context.Background()) })
		}
		synctest.Wait()
		require.ErrorIs(t, l.Add(9, kit.MajorityOf3, kit.Ignore), ErrClosed)
		require.Equal(t, AckDecided, l.Ack(0, 1))
		require.Equal(t, EndReached, outs.TakeOne(t).End)
		require.True(t, l.Fail(1, nil))
		outs.TakeOne(t)
		time.Sleep(10 * time.Second) // The last request times out.
		synctest.Wait()
		require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
		wg.Wait()
		require.NoError(t, errors.Join(errs[:]...))
		<-l.Done()
	})
}

func TestShutdown_AbortsTheRemainingRequestsWhenItsContextEnds(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			f := build(Options{Timeout: 5 * time.Minute, Clock: SystemClock()})
			var outs kit.Recorder[int]
			begun, cause := time.Now(), errors.New("deploy")
			for _, key := range []int{13, 11, 12, 14} {
				require.NoError(t, f.add(key, func(out Outcome[int]) {
					assert.Equal(t, out.End == EndClosed, time.Since(begun) == time.Second)
					outs.Record(out)
				}))
			}
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, cause)
			defer cancel()
			go func() {
				time.Sleep(time.Second / 2)
				assert.Equal(t, 1, f.reachUpTo(11))
				assert.ErrorIs(t, f.add(19, outs.Record), ErrClosed)
			}()
			err := f.Shutdown(ctx)
			require.Equal(t, time.Second, time.Since(begun))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, cause)
			require.ErrorContains(t, err, "3")
			list := outs.Take()
			require.Equal(t, []End{EndReached, EndClosed, EndClosed, EndClosed}, endsOf(list))
			for _, out := range list[1:] {
				require.ErrorIs(t, out.Err, ErrClosed)
				require.NotErrorIs(t, out.Err, ErrNotParked)
			}
			require.EqualValues(t, 3, f.Stats().Closed)
			<-f.Done()
			require.NoError(t, f.Shutdown(ctx), "a second Shutdown aborts nothing, and must return nil")
			f.checkIdle(t)
		})
	})
}

func TestClose_AbortsRequestsAndAPendingShutdownReturnsNil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var outs kit.Recorder[int]
		require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record))
		errs := make(chan error, 1)
		go func() { errs <- l.Shutdown(context.Background()) }()
		synctest.Wait()
		require.NoError(t, l.Close())
		require.NoError(t, <-errs, "Shutdown must not report the request that Close aborted")
		require.Equal(t, EndClosed, outs.TakeOne(t).End)
	})
}

// One Shutdown is already waiting when the callbacks of the last requests call Shutdown again.
func TestShutdown_CalledFromTheLastCallbackDoesNotDeadlock(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, n := range []int{1, 3 * 8} {
			synctest.Test(t, func(t *testing.T) {
				f := kit.NewKeyedFixture(Options{Shards: 1})
				called := 0
				for i := range n {
					opts := []AddOption{InSession(f.Session)}
					// Leave out the session, so that the list can remove all the entries in bulk.
					if n > 1 && ending.End != EndSession {
						opts = nil
					}
					if i > 0 && !ending.EndsAll {
						break
					}
					key := "k" + strings.Repeat("x", i)
					require.NoError(t, f.Add(key, kit.MajorityOf3, func(Outcome[string]) {
						called++
						assert.NoError(t, f.Shutdown(context.Background()))
					}, opts...))
				}
				parked := f.Len()
				first := make(chan error)
				go func() { first <- f.Shutdown(context.Background()) }()
				synctest.Wait()
				require.ErrorIs(t, f.Add("late", kit.MajorityOf3, kit.Ignore), ErrClosed)
				ending.Run(f, "k")
				require.NoError(t, <-first, "the first Shutdown aborts nothing, and must return nil")
				require.Equal(t, parked, called, ending.Name)
				<-f.Done()
			})
		}
	}
}

func TestShutdown_ReturnsWhenItRacesTheEndOfTheLastRequest(t *testing.T) {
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
			kit.Race(kit.Rounds(n), func() {
				l = New[int](Options{ManualSweep: true, Shards: quick.FullOrShort(128, 4)})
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

func TestShutdown_OfEitherListReturnsWhenItRacesTheLastSuccess(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		var f *fixture
		var called atomic.Int32
		failed := 0
		kit.Race(kit.Rounds(50_000), func() {
			f = build(Options{ManualSweep: true, Shards: 1})
			called.Store(0)
			for _, key := range []int{11, 12} {
				_ = f.add(key, func(Outcome[int]) { called.Add(1) })
			}
		}, func() {
			<-f.Done()
			require.EqualValues(t, 2, called.Load())
			require.Zero(t, failed)
		},
			func() { f.reachUpTo(11); f.reachUpTo(12) },
			func() {
				if f.Shutdown(context.Background()) != nil {
					failed++
				}
			},
		)
	})
}

func TestClose_RacingAddIsRejectedOrEnded(t *testing.T) {
	for name, closing := range map[string]func(l *WaitingList[int]){
		"Close":    func(l *WaitingList[int]) { _ = l.Close() },
		"Shutdown": func(l *WaitingList[int]) { _ = l.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			clock := NewFakeClock(kit.StartTime)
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
			kit.Race(kit.Rounds(n), func() {
				key += 2
				l = New[int](Options{Clock: clock, Shards: quick.FullOrShort(128, 4)})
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
				require.Zero(t, clock.Armed(), "a closed list must have no pending timer")
				require.True(t, kit.IsClosed(l.Done()))
			}, add(0), add(1), func() { closing(l) })
		})
	}
}

func TestClose_OfEitherListRejectsOrAbortsARacingAddOrWait(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		var f *fixture
		var called atomic.Int32
		var end End
		var err error
		var out Outcome[int]
		kit.Race(kit.Rounds(50_000), func() {
			f = build(Options{Timeout: time.Hour, Shards: 1})
			called.Store(0)
		}, func() {
			<-f.Done()
			if err == nil {
				require.EqualValues(t, 1, called.Load())
				require.Equal(t, EndClosed, end)
			} else {
				require.ErrorIs(t, err, ErrClosed)
				require.Zero(t, called.Load())
			}
			require.ErrorIs(t, out.Err, ErrClosed)
			require.Equal(t, out.End == 0, errors.Is(out.Err, ErrNotParked))
			require.Zero(t, f.Len())
		},
			func() { err = f.add(11, func(out Outcome[int]) { end = out.End; called.Add(1) }) },
			func() { out, _ = f.wait(context.Background(), 12) },
			func() { _ = f.Close() },
		)
	})
}

// The keys are spread over the shards, which must all appear to close at the same moment.
func TestClose_RejectsEveryAddAfterTheFirstErrClosed(t *testing.T) {
	for name, closing := range map[string]func(l *WaitingList[int]){
		"Close":    func(l *WaitingList[int]) { _ = l.Close() },
		"Shutdown": func(l *WaitingList[int]) { _ = l.Shutdown(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			var l *WaitingList[int]
			var rejected atomic.Bool
			var accepted atomic.Int32 // counts the Adds that succeed after a rejection
			adder := func(from int) func() {
				return func() {
					for key, late := from, 0; key < from+64 && late < 10; key++ {
						if rejected.Load() {
							late++
						}
						switch err := l.Add(key, Majority(1), kit.Ignore); {
						case errors.Is(err, ErrClosed):
							rejected.Store(true)
						default:
							l.Ack(key, 1)
							if late > 0 {
								accepted.Add(1)
							}
						}
					}
				}
			}
			kit.Race(kit.Rounds(20_000), func() {
				l = New[int](Options{ManualSweep: true, Shards: quick.FullOrShort(128, 16)})
				rejected.Store(false)
			}, func() { require.Zero(t, accepted.Load()) },
				adder(0), adder(1<<20), func() { closing(l) })
		})
	}
}
