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

// OnEnd is told of every waiter, right before its callback, with no lock held.
func TestOnEnd_IsToldOfEachEndRightBeforeItsCallback(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, executor := range []func(func()){nil, func(run func()) { run() }} {
			var j eventLog
			var s *kit.KeyedFixture
			s = kit.NewKeyedFixture(Options{Executor: executor, OnEnd: func(e Ended) {
				require.Equal(t, ending.End, e.End)
				require.Equal(t, kit.MajorityOf3.String(), e.Tally.Quorum().String())
				require.NotZero(t, s.Stats().Running)
				require.ErrorIs(t, s.Add("", Quorum{}, kit.Ignore), ErrInvalidQuorum) // it may call anything
				s.Ack("nobody", 1)
				s.FailFunc(func(string) bool { return false }, nil)
				j.record("told of %v after %v", e.End, e.Waited)
			}})
			s.Park(t, "k", j.callback("add"))
			s.Clock.Advance(time.Second)
			require.NoError(t, s.Join("k", j.callback("join"), InSession(s.Session)))
			s.Clock.Advance(time.Second)
			ending.Run(s, "k")
			waited := min(s.Clock.Now().Sub(kit.StartTime), time.Hour)
			told := func(waited time.Duration) string { return fmt.Sprintf("told of %v after %v", ending.End, waited) }
			want := []string{told(waited), "add: " + ending.End.String(), told(waited - time.Second), "join: " + ending.End.String()}
			if ending.End == EndSession { // the last to enter is the first that it ends
				want = append(want[2:], want[:2]...)
			}
			require.Equal(t, want, j.take(), ending.Name)
			requireGauges(t, s.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

// The claims are what counts: callbacks that take their time, and clocks that go back, change nothing.
func TestOnEnd_WaitedIsUpToTheClaim(t *testing.T) {
	clock := kit.NewHookedClock()
	h := new(manualExecutor)
	var waited []time.Duration
	l := New[int](Options{Clock: clock, Executor: h.submit, OnEnd: func(e Ended) { waited = append(waited, e.Waited) }})
	for key := range 3 {
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) { clock.Advance(time.Minute) }, Timeout(Forever)))
	}
	clock.Advance(time.Second)
	clock.Skew.Store(int64(-time.Hour))
	require.NoError(t, l.Add(3, kit.MajorityOf3, kit.Ignore, Timeout(Forever)))
	require.Equal(t, 4, l.FailAll(kit.ErrTest))
	clock.Skew.Store(0)
	for len(h.queue) > 0 {
		h.runNext()
	}
	slices.Sort(waited)
	require.Equal(t, time.Duration(0), waited[0], "never negative")
	require.Equal(t, slices.Repeat([]time.Duration{waited[1]}, 3), waited[1:])
	require.LessOrEqual(t, waited[1], time.Second)
	kit.CheckCounters(t, l)
}

func TestOnEnd_OfAWaitComesAfterAllAreWoken(t *testing.T) {
	var waits []*waitResult
	var j eventLog
	s := kit.NewKeyedFixture(Options{Executor: func(run func()) { j.record("handed over"); run() }, OnEnd: func(e Ended) {
		for _, w := range waits {
			<-w.returned
		}
		j.record("told")
	}})
	for range 3 {
		waits = append(waits, startWait(s, t.Context(), "k", kit.MajorityOf3, nil, OrJoin(), OnSettled(time.Hour, j.onSettled)))
	}
	require.Equal(t, 3, s.FailAll(kit.ErrTest))
	require.Equal(t, []string{"told", "told", "told"}, j.take(), "a Wait needs no executor")
	requireGauges(t, s.WaitingList, 0, 1, 0)
	require.NoError(t, s.Close())
	require.Equal(t, []string{"handed over", "settled: acked [] refused [] missing [1 2 3]"}, j.take())
	requireGauges(t, s.WaitingList, 0, 0, 0)
	kit.CheckCounters(t, s.WaitingList)
}

// A Wait whose index was reached when it came parks nothing. It is a request all the same.
func TestOnEnd_IsToldOfAWaitForWhatIsReached(t *testing.T) {
	clock := kit.NewHookedClock()
	clock.OnNow = func(now time.Time) time.Time { return now.Add(time.Duration(clock.NowCalls.Load()) * time.Second) }
	var told []Ended
	w := NewWatermarkList(5, Options{Clock: clock, OnEnd: func(e Ended) { told = append(told, e) }})
	out, err := w.Wait(t.Context(), 5)
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.Equal(t, []Ended{{End: EndReached, Waited: time.Second}}, told)
	require.NoError(t, w.Close())
	require.True(t, kit.IsClosed(w.Done()))
}

// A list that has OnEnd reads the clock once more in each call that ends something, with no shard locked.
func TestOnEnd_ReadsTheClockOnceACall(t *testing.T) {
	for _, ending := range kit.Endings {
		var readings [2]int32
		for i, onEnd := range []func(Ended){nil, func(Ended) {}} {
			clock := kit.NewHookedClock()
			s := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, OnEnd: onEnd, Shards: quick.FullOrShort(128, 4)}), Clock: clock.FakeClock, Session: new(Session)}
			clock.OnNow = func(now time.Time) time.Time {
				if s.WaitingList != nil {
					s.Len() // a reading under a lock would hang
				}
				return now
			}
			for n := range 20 {
				s.Park(t, fmt.Sprint(n), kit.Ignore)
				require.NoError(t, s.Join(fmt.Sprint(n), kit.Ignore, InSession(s.Session)))
			}
			readings[i] = -clock.NowCalls.Load()
			ending.Run(s, "7")
			readings[i] += clock.NowCalls.Load()
		}
		require.Equal(t, readings[0]+1, readings[1], ending.Name)
		if ending.End != EndTimedOut {
			require.Zero(t, readings[0], "%s reads no clock otherwise", ending.Name)
		}
	}
}

// The Wait that was woken lets an hour pass.
func TestOnEnd_OfAWaitReadsTheClockBeforeItIsWoken(t *testing.T) {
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

func TestOnEnd_ThatPanicsOrExitsDoesNotKeepTheCallbackAway(t *testing.T) {
	for _, told := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, done := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
			for _, recovers := range []bool{true, false} {
				for _, n := range []int{1, 2} { // ended alone, or in a batch
					var j eventLog
					opts := Options{OnEnd: func(Ended) { j.record("told"); told.Perform() }}
					if recovers {
						opts.OnPanic = func(_, _ any, _ []byte) {}
					}
					s := kit.NewKeyedFixture(opts)
					for range n {
						if !s.Has("k") {
							require.NoError(t, s.Add("k", kit.MajorityOf3, func(Outcome[string]) { j.record("done"); done.Perform() }))
						} else {
							require.NoError(t, s.Join("k", func(Outcome[string]) { j.record("done"); done.Perform() }))
						}
					}
					how, _ := kit.TerminationOf(func() { s.Complete("k", nil) })
					require.Equal(t, slices.Repeat([]string{"told", "done"}, n), j.take())
					want, counted := kit.Returns, 0
					for _, f := range []kit.Termination{told, done} {
						if f == kit.Panics {
							counted += n
						}
						if f == kit.Goexits && want == kit.Returns || f == kit.Panics && !recovers {
							want = f
						}
					}
					require.Equal(t, want, how, "OnEnd %v, callback %v", told, done)
					require.EqualValues(t, counted, s.Stats().CallbackPanics)
					requireGauges(t, s.WaitingList, 0, 0, 0)
					kit.CheckCounters(t, s.WaitingList)
				}
			}
		}
	}
}

func TestOnEnd_OfAWaitThatPanicsOrExits(t *testing.T) {
	for _, told := range []kit.Termination{kit.Panics, kit.Goexits} {
		s := kit.NewKeyedFixture(Options{OnEnd: func(Ended) { told.Perform() }})
		wait := startWait(s, t.Context(), "k", kit.MajorityOf3, nil)
		require.NoError(t, s.Add("other", kit.MajorityOf3, kit.Ignore))
		how, _ := kit.TerminationOf(func() { require.NoError(t, s.Close()) })
		require.Equal(t, told, how)
		<-wait.returned
		require.Equal(t, EndClosed, wait.out.End)
		requireGauges(t, s.WaitingList, 0, 0, 0)
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 2, kit.Goexits: 0}[told], s.Stats().CallbackPanics)
		require.True(t, kit.IsClosed(s.Done()))
	}
}
