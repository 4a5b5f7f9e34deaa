package rules

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOnEnd_IsCalledForEachRequestJustBeforeItsCallback(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, executor := range []func(func()){nil, func(run func()) { run() }} {
			var events eventLog
			var f *kit.KeyedFixture
			f = kit.NewKeyedFixture(Options{Executor: executor, OnEnd: func(e Ended) {
				require.Equal(t, ending.End, e.End)
				require.Equal(t, kit.MajorityOf3.String(), e.Tally.Quorum().String())
				require.NotZero(t, f.Stats().Running)
				// No lock is held, so OnEnd may call the list.
				require.ErrorIs(t, f.Add("", Quorum{}, kit.Ignore), ErrInvalidQuorum)
				f.Ack("unknown", 1)
				f.FailFunc(func(string) bool { return false }, nil)
				events.record("OnEnd: %v after %v", e.End, e.Waited)
			}})
			f.Park(t, "k", events.callback("add"))
			f.Clock.Advance(time.Second)
			require.NoError(t, f.Join("k", events.callback("join"), InSession(f.Session)))
			f.Clock.Advance(time.Second)
			ending.Run(f, "k")
			waited := min(f.Clock.Now().Sub(kit.StartTime), time.Hour)
			onEndEvent := func(waited time.Duration) string { return fmt.Sprintf("OnEnd: %v after %v", ending.End, waited) }
			want := []string{onEndEvent(waited), "add: " + ending.End.String(), onEndEvent(waited - time.Second), "join: " + ending.End.String()}
			if ending.End == EndSession { // Session.End ends its newest request first.
				want = append(want[2:], want[:2]...)
			}
			require.Equal(t, want, events.take(), ending.Name)
			requireGauges(t, f.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

// Slow callbacks must not add to Waited, and a clock that goes backward must not make it negative.
func TestOnEnd_WaitedExcludesTimeInTheExecutorsQueue(t *testing.T) {
	clock := kit.NewHookedClock()
	executor := new(manualExecutor)
	var waited []time.Duration
	l := New[int](Options{Clock: clock, Executor: executor.submit, OnEnd: func(e Ended) { waited = append(waited, e.Waited) }})
	for key := range 4 {
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) { clock.Advance(time.Minute) }, Timeout(Forever)))
		clock.Advance(time.Second)
	}
	clock.Skew.Store(int64(-time.Hour))
	require.True(t, l.Complete(3, nil))
	clock.Skew.Store(0)
	require.Equal(t, 3, l.FailAll(kit.ErrTest))
	for len(executor.queue) > 0 {
		executor.runNext()
	}
	require.ElementsMatch(t, []time.Duration{4 * time.Second, 3 * time.Second, 2 * time.Second, 0}, waited)
	kit.CheckCounters(t, l)
}

func TestOnEnd_IsCalledAfterAllWaitsAreWoken(t *testing.T) {
	var waits []*waitResult
	var events eventLog
	f := kit.NewKeyedFixture(Options{Executor: func(run func()) { events.record("Executor"); run() }, OnEnd: func(e Ended) {
		for _, w := range waits {
			<-w.returned
		}
		events.record("OnEnd")
	}})
	for range 3 {
		waits = append(waits, startWait(f, t.Context(), "k", kit.MajorityOf3, nil, OrJoin(), OnSettled(time.Hour, events.onSettled)))
	}
	require.Equal(t, 3, f.FailAll(kit.ErrTest))
	require.Equal(t, []string{"OnEnd", "OnEnd", "OnEnd"}, events.take(),
		"OnEnd must not run on the Executor for a Wait")
	requireGauges(t, f.WaitingList, 0, 1, 0)
	require.NoError(t, f.Close())
	require.Equal(t, []string{"Executor", "settled: acked [] refused [] missing [1 2 3]"}, events.take())
	requireGauges(t, f.WaitingList, 0, 0, 0)
	kit.CheckCounters(t, f.WaitingList)
}

// A Wait for an index that is already reached is never parked, but still counts as a request.
func TestOnEnd_IsCalledForAWaitOnAReachedIndex(t *testing.T) {
	clock := kit.NewHookedClock()
	clock.OnNow = func(now time.Time) time.Time { return now.Add(time.Duration(clock.NowCalls.Load()) * time.Second) }
	var ended []Ended
	w := NewWatermarkList(5, Options{Clock: clock, OnEnd: func(e Ended) { ended = append(ended, e) }})
	out, err := w.Wait(t.Context(), 5)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Equal(t, []Ended{{End: EndReached, Waited: time.Second}}, ended)
	require.NoError(t, w.Close())
	require.True(t, kit.IsClosed(w.Done()))
}

func TestOnEnd_AddsOneClockReadToACallThatEndsRequests(t *testing.T) {
	for _, ending := range kit.Endings {
		var nowCalls [2]int32
		for i, onEnd := range []func(Ended){nil, func(Ended) {}} {
			clock := kit.NewHookedClock()
			f := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, OnEnd: onEnd, Shards: quick.FullOrShort(128, 4)}), Clock: clock.FakeClock, Session: new(Session)}
			clock.OnNow = func(now time.Time) time.Time {
				if f.WaitingList != nil {
					f.Len() // Len deadlocks if the list reads the clock under a shard's lock.
				}
				return now
			}
			for n := range 20 {
				f.Park(t, fmt.Sprint(n), kit.Ignore)
				require.NoError(t, f.Join(fmt.Sprint(n), kit.Ignore, InSession(f.Session)))
			}
			nowCalls[i] = -clock.NowCalls.Load()
			ending.Run(f, "7")
			nowCalls[i] += clock.NowCalls.Load()
		}
		require.Equal(t, nowCalls[0]+1, nowCalls[1], ending.Name)
		if ending.End != EndTimedOut {
			require.Zero(t, nowCalls[0], "without OnEnd, %s must not read the clock", ending.Name)
		}
	}
}

// The caller advances the clock by an hour as soon as its Wait returns.
func TestOnEnd_WaitedExcludesTimeAfterTheWaitIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := kit.NewHookedClock()
		var waited []time.Duration
		l := New[int](Options{Clock: clock, ManualSweep: true, OnEnd: func(e Ended) { waited = append(waited, e.Waited) }})
		go func() {
			_, _ = l.Wait(t.Context(), 1, kit.MajorityOf3, nil)
			clock.Advance(time.Hour)
		}()
		synctest.Wait()
		clock.OnNow = func(time.Time) time.Time {
			synctest.Wait()
			return clock.FakeClock.Now()
		}
		require.True(t, l.Complete(1, nil))
		require.Equal(t, []time.Duration{0}, waited)
	})
}

func TestOnEnd_PanicOrGoexitDoesNotSkipTheCallback(t *testing.T) {
	for _, inOnEnd := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, inCallback := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
			for _, recovers := range []bool{true, false} {
				for _, n := range []int{1, 2} { // One request ends alone, or two end together.
					var events eventLog
					opts := Options{OnEnd: func(Ended) { events.record("OnEnd"); inOnEnd.Perform() }}
					if recovers {
						opts.OnPanic = func(_, _ any, _ []byte) {}
					}
					f := kit.NewKeyedFixture(opts)
					for range n {
						if !f.Has("k") {
							require.NoError(t, f.Add("k", kit.MajorityOf3, func(Outcome[string]) { events.record("done"); inCallback.Perform() }))
						} else {
							require.NoError(t, f.Join("k", func(Outcome[string]) { events.record("done"); inCallback.Perform() }))
						}
					}
					how, _ := kit.TerminationOf(func() { f.Complete("k", nil) })
					require.Equal(t, slices.Repeat([]string{"OnEnd", "done"}, n), events.take())
					want, wantPanics := kit.Returns, 0
					for _, termination := range []kit.Termination{inOnEnd, inCallback} {
						if termination == kit.Panics {
							wantPanics += n
						}
						if termination == kit.Goexits && want == kit.Returns || termination == kit.Panics && !recovers {
							want = termination
						}
					}
					require.Equal(t, want, how, "OnEnd %v, callback %v", inOnEnd, inCallback)
					require.EqualValues(t, wantPanics, f.Stats().CallbackPanics)
					requireGauges(t, f.WaitingList, 0, 0, 0)
					kit.CheckCounters(t, f.WaitingList)
				}
			}
		}
	}
}

func TestOnEnd_PanicOrGoexitPropagatesAndTheWaitStillReturns(t *testing.T) {
	for _, inOnEnd := range []kit.Termination{kit.Panics, kit.Goexits} {
		f := kit.NewKeyedFixture(Options{OnEnd: func(Ended) { inOnEnd.Perform() }})
		wait := startWait(f, t.Context(), "k", kit.MajorityOf3, nil)
		require.NoError(t, f.Add("other", kit.MajorityOf3, kit.Ignore))
		how, _ := kit.TerminationOf(func() { require.NoError(t, f.Close()) })
		require.Equal(t, inOnEnd, how)
		<-wait.returned
		require.Equal(t, EndClosed, wait.out.End)
		requireGauges(t, f.WaitingList, 0, 0, 0)
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 2, kit.Goexits: 0}[inOnEnd], f.Stats().CallbackPanics)
		require.True(t, kit.IsClosed(f.Done()))
	}
}
