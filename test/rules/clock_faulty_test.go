package rules

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// The list stands still until the clock has caught up. From then on everything is on time again.
func TestFaultyClock_OneThatWasSetBackIsOnTimeOnceItHasCaughtUp(t *testing.T) {
	for _, back := range []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second, 10 * time.Second, 1000 * time.Second}[:quick.FullOrShort(5, 3)] {
		for _, step := range []time.Duration{1, time.Microsecond, time.Millisecond} {
			clock, ahead, timeout := kit.NewHookedClock(), back, time.Millisecond
			clock.OnNow = func(now time.Time) time.Time { return now.Add(ahead).Truncate(step) }
			l := New[int](Options{Clock: clock})
			var ended time.Time
			l.Sweep() // reads the clock
			ahead = 0
			require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(timeout)))
			clock.Advance(time.Hour)
			late := ended.Sub(kit.StartTime) - back - timeout
			require.GreaterOrEqual(t, late, time.Duration(0))
			require.Less(t, late, step, "%v back", back)
		}
	}
}

// One reading is centuries ahead. What is due by then expires; what comes later waits until the clock has
// caught up, as the comment of Clock says.
func TestFaultyClock_OneReadingCenturiesAheadEndsWhatIsDue(t *testing.T) {
	for _, ahead := range []time.Duration{Forever / 3, Forever} { // within the range of nanoseconds, and beyond
		clock := kit.NewHookedClock()
		jumps := false
		clock.OnNow = func(now time.Time) time.Time {
			if jumps {
				return now.Add(ahead).Add(ahead)
			}
			return now
		}
		l := New[int](Options{Clock: clock, ManualSweep: true})
		var outs kit.Recorder[int]
		require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record))
		require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(Forever)))
		jumps = true
		require.Equal(t, 1, l.Sweep())
		require.Equal(t, 1, outs.TakeOne(t).Key)
		jumps = false
		require.NoError(t, l.Add(3, kit.MajorityOf3, outs.Record))
		clock.Advance(time.Hour)
		require.Zero(t, l.Sweep())
		require.Equal(t, AckCounted, l.Ack(3, 1))
		require.Equal(t, AckDecided, l.Ack(3, 2), "answers read no clock")
		require.Equal(t, 3, outs.TakeOne(t).Key)
		require.NoError(t, l.Close())
		require.Equal(t, EndClosed, outs.TakeOne(t).End)
		kit.CheckCounters(t, l)
	}
}

// A timer that fires when nine tenths of the time are over makes nothing late.
func TestFaultyClock_ATimerThatFiresEarlyMakesNothingLate(t *testing.T) {
	clock := kit.NewHookedClock()
	clock.OnTimerCall = func(_ kit.TimerCall, d time.Duration, do func(time.Duration) bool) bool { return do(d - d/10) }
	l := New[int](Options{Clock: clock})
	var ended time.Time
	require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(4*time.Second)))
	clock.Advance(time.Minute)
	require.Equal(t, 4*time.Second, ended.Sub(kit.StartTime))
}

// Calls of a timer can pile up while a clock stands still: several sweeps race, or the clock calls twice. What is added
// then still expires at its deadline.
func TestFaultyClock_CallsThatPileUpMakeNothingLate(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Second)))
	for range 100 {
		clock.RunTimerFunc()
	}
	next, _ := clock.Next()
	require.LessOrEqual(t, next, time.Duration(1<<30), "it rests for about a second at most")
	var outs kit.Recorder[int]
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.Equal(t, EndTimedOut, outs.TakeOne(t).End)

	require.NoError(t, l.Add(3, kit.MajorityOf3, outs.Record, Timeout(time.Millisecond)))
	for range 100 { // too early as well, but time goes on
		clock.Advance(1)
		clock.RunTimerFunc()
	}
	clock.Advance(time.Millisecond - 100)
	require.Equal(t, 3, outs.TakeOne(t).Key)
	kit.CheckCounters(t, l)
}

// faults are what a HookedClock does wrong: it panics in some of its calls, as often as they say.
type faults struct {
	now, arm, reset, stop int

	exits     bool // it exits its goroutine instead, as t.FailNow does
	after     bool // it has made the call before it panics
	callsOff  bool // a Reset that panics has stopped the timer
	saysFalse bool // Reset always reports false
}

func newFaultyClock() (*kit.HookedClock, *faults) {
	clock, f := kit.NewHookedClock(), &faults{}
	panics := func(n *int) {
		if *n > 0 {
			*n--
			if f.exits {
				runtime.Goexit()
			}
			panic("clock")
		}
	}
	clock.OnNow = func(now time.Time) time.Time { panics(&f.now); return now }
	clock.OnTimerCall = func(call kit.TimerCall, d time.Duration, do func(time.Duration) bool) bool {
		n := map[kit.TimerCall]*int{kit.TimerAfterFunc: &f.arm, kit.TimerReset: &f.reset, kit.TimerStop: &f.stop}[call]
		if f.callsOff && call == kit.TimerReset && *n > 0 {
			clock.ExpireTimer()
		}
		if !f.after {
			panics(n)
		}
		waited := do(d)
		panics(n)
		return waited && !(f.saysFalse && call == kit.TimerReset)
	}
	return clock, f
}

// The timer could not be armed once, and the caller recovers. Everything expires in its time all the same,
// as soon as anybody arms the timer.
func TestFaultyClock_NothingIsParkedForEver(t *testing.T) {
	for _, broken := range []string{"AfterFunc", "Reset"} {
		for _, later := range []time.Duration{time.Second, time.Hour} { // before and after the deadline of the first
			ended := map[int]time.Duration{}
			clock, faults := newFaultyClock()
			l := New[int](Options{Clock: clock})
			add := func(key int, timeout time.Duration) {
				require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) { ended[key] = clock.Now().Sub(kit.StartTime) }, Timeout(timeout)))
			}
			faults.arm = 1
			if broken == "Reset" {
				faults.arm, faults.reset = 0, 1
				add(0, 2*time.Hour)
			}
			require.PanicsWithValue(t, "clock", func() { add(1, time.Minute) })
			parked := l.Has(1)
			add(2, later)
			clock.Advance(3 * time.Hour)
			require.Equal(t, later, ended[2])
			require.Equal(t, parked, ended[1] != 0)
			if parked {
				require.Equal(t, time.Minute, ended[1])
			}
			requireGauges(t, l, 0, 0, 0)
			kit.CheckCounters(t, l)
		}
	}
}

// Whatever the clock has done wrong: entries that are added later expire in their time, and Done is closed.
func TestFaultyClock_StopsNeitherExpiryNorDoneForGood(t *testing.T) {
	type list = *WaitingList[int]
	add := func(l list, key int, timeout time.Duration) {
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(timeout)))
	}
	for name, fault := range map[string]func(c *kit.HookedClock, f *faults, l list){
		"AfterFunc arms and panics": func(c *kit.HookedClock, f *faults, l list) {
			f.after, f.arm = true, 1
			add(l, 1, time.Second)
		},
		"Reset arms and panics, in an Add": func(c *kit.HookedClock, f *faults, l list) {
			add(l, 1, time.Minute)
			f.after, f.reset = true, 1
			add(l, 2, time.Second)
		},
		"Reset arms and panics, in a sweep": func(c *kit.HookedClock, f *faults, l list) {
			add(l, 1, time.Second)
			add(l, 2, time.Minute)
			f.after, f.reset = true, 1
			c.Advance(time.Second)
		},
		"Reset calls off and panics": func(c *kit.HookedClock, f *faults, l list) {
			add(l, 1, time.Minute)
			f.callsOff, f.reset = true, 1
			add(l, 2, time.Second)
		},
		"Reset always reports false": func(c *kit.HookedClock, f *faults, l list) {
			f.saysFalse = true
			add(l, 1, time.Minute)
			add(l, 2, time.Second)
		},
		"the timer fires once too often": func(c *kit.HookedClock, f *faults, l list) {
			add(l, 1, time.Minute)
			c.RunTimerFunc()
		},
		"Stop panics": func(c *kit.HookedClock, f *faults, l list) {
			add(l, 1, time.Minute)
			f.stop = 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			clock, faults := newFaultyClock()
			l := New[int](Options{Clock: clock})
			kit.TerminationOf(func() { fault(clock, faults, l) })
			for key := range 5 {
				add(l, 10+key, time.Hour)
				clock.Advance(time.Hour - 1)
				require.True(t, l.Has(10+key))
				clock.Advance(1)
				require.Zero(t, l.Len())
			}
			add(l, 3, time.Hour)
			kit.TerminationOf(func() { _ = l.Close() })
			require.True(t, kit.IsClosed(l.Done()))
			faults.now = 1
			clock.RunTimerFunc() // reads no clock any more
			kit.CheckCounters(t, l)
		})
	}
}

// The clock breaks where an end reads it. The callback is called, once, and the panic goes on.
func TestFaultyClock_EveryCallbackIsCalledOnce(t *testing.T) {
	for _, ending := range kit.Endings {
		for i := range 4 {
			plain, readings := i%2 == 0, 1+i/2*100 // that panic
			if ending.End == EndTimedOut || plain && ending.End == EndSession {
				continue // a sweep reads the clock before it claims
			}
			clock, faults := newFaultyClock()
			told, called := 0, 0
			s := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, OnEnd: func(Ended) { told++ }}), Clock: clock.FakeClock, Session: new(Session)}
			done := func(Outcome[string]) { called++ }
			if plain {
				require.NoError(t, s.Add("k", kit.MajorityOf3, done))
			} else {
				s.Park(t, "k", done)
			}
			faults.now = readings
			how, _ := kit.TerminationOf(func() { ending.Run(s, "k") })
			require.Equal(t, kit.Panics, how, ending.Name)
			require.Equal(t, [2]int{1, 1}, [2]int{told, called}, ending.Name)
			requireGauges(t, s.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

func TestFaultyClock_OnEndIsToldOfAWaitThatHadNothingToWaitFor(t *testing.T) {
	clock, told, readings := kit.NewHookedClock(), 0, 0
	w := NewWatermarkList[int](5, Options{Clock: clock, OnEnd: func(Ended) { told++ }})
	clock.OnNow = func(now time.Time) time.Time {
		if readings++; readings == 2 {
			panic("clock")
		}
		return now
	}
	kit.TerminationOf(func() { _, _ = w.Wait(t.Context(), 5) })
	require.Equal(t, 1, told)
	require.EqualValues(t, 1, w.Stats().Reached)
}

// The clock breaks when f has returned and its next call is to be planned.
func TestFaultyClock_RemindersGoOn(t *testing.T) {
	clock, faults := newFaultyClock()
	l, called := New[int](Options{Clock: clock, OnPanic: func(any, any, []byte) {}}), 0
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), Remind(time.Second, func(Tally) time.Duration {
		if called++; called == 1 {
			faults.now = 1
		}
		return time.Second
	})))
	clock.Advance(6 * time.Second)
	require.Equal(t, 6, called)
	require.EqualValues(t, 1, l.Stats().CallbackPanics)
	kit.CheckCounters(t, l)
}

// The timer fires, and the sweep cannot read the time. Nothing must wait for a timer that is never armed again.
func TestFaultyClock_ASweepThatCannotReadItIsMadeUpFor(t *testing.T) {
	clock, faults := newFaultyClock()
	l := New[int](Options{Clock: clock})
	var outs kit.Recorder[int]
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, Timeout(time.Minute)))
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(time.Hour)))
	faults.now = 1
	require.PanicsWithValue(t, "clock", func() { clock.Advance(time.Minute) })
	clock.Advance(time.Second)
	require.Equal(t, 1, outs.TakeOne(t).Key)
	clock.Advance(time.Hour)
	require.Equal(t, 2, outs.TakeOne(t).Key)
	require.Zero(t, clock.Armed())
	require.NoError(t, l.Close())
	require.True(t, kit.IsClosed(l.Done()))
}

// The list is closing, its last entry ends, and the timer cannot be stopped. Neither the callback nor a lock is lost,
// and the list is done when the timer has fired.
func TestFaultyClock_ATimerThatCannotBeStoppedFiresOnceMore(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, plain := range []bool{true, false} {
			if plain && ending.End == EndSession {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				clock, faults := newFaultyClock()
				s := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, Timeout: time.Hour}), Clock: clock.FakeClock, Session: new(Session)}
				var outs kit.Recorder[string]
				if plain {
					require.NoError(t, s.Add("k", kit.MajorityOf3, outs.Record))
				} else {
					s.Park(t, "k", outs.Record)
				}
				go func() { _ = s.Shutdown(context.Background()) }()
				synctest.Wait()
				faults.stop = 1
				how, value := kit.TerminationOf(func() { ending.Run(s, "k") })
				require.Equal(t, kit.Panics, how, ending.Name)
				require.Equal(t, "clock", value)
				require.Equal(t, ending.End, outs.TakeOne(t).End)
				require.NoError(t, s.Close())
				clock.Advance(time.Hour)
				require.True(t, kit.IsClosed(s.Done()), ending.Name)
				kit.CheckCounters(t, s.WaitingList)
			})
		}
	}
}

// The ctx of the first Wait was the entry's only deadline, and the clock breaks where the others need a new one.
func TestFaultyClock_AWaitLeavesAllTheSame(t *testing.T) {
	for _, leave := range []string{"ctx", "session", "ctx, exits", "session, exits"} {
		var j eventLog
		clock, faults := newFaultyClock()
		leave, faults.exits = strings.CutSuffix(leave, ", exits")
		s := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock}), Clock: clock.FakeClock, Session: new(Session)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s.Park(t, "before", j.callback("before"))
		first := startWait(s, ctx, "k", kit.MajorityOf3, nil, InSession(s.Session))
		clock.Advance(time.Minute)
		require.NoError(t, s.Join("k", j.callback("joined")))
		s.Park(t, "after", j.callback("after"))
		faults.now = 1
		if leave == "session" {
			kit.TerminationOf(func() { require.Equal(t, 3, s.Session.End(nil)) })
			require.ElementsMatch(t, []string{"before: session ended", "after: session ended"}, j.take())
			require.Zero(t, s.Session.Len())
		} else {
			cancel()
		}
		<-first.returned
		if leave == "session" || !faults.exits {
			require.Contains(t, []End{EndCanceled, EndSession}, first.out.End)
		}
		clock.Advance(10*time.Second - 1)
		require.Empty(t, j.take(), "it counts from the latest reading")
		clock.Advance(1)
		require.Equal(t, []string{"joined: timed out"}, j.take())
		require.NoError(t, s.Close())
		kit.CheckCounters(t, s.WaitingList)
	}
}

// A session ends on a list that reads the clock for OnEnd and is shutting down, and the clock breaks there. Its Waits
// are woken all the same, and Shutdown returns.
func TestFaultyClock_AnEndingSessionWakesWhoWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, faults := newFaultyClock()
		opts := Options{Clock: clock, OnEnd: func(Ended) {}}
		s := &kit.KeyedFixture{WaitingList: New[string](opts), Clock: clock.FakeClock, Session: new(Session)}
		wait := startWait(s, t.Context(), "k", kit.MajorityOf3, nil, InSession(s.Session))
		down := make(chan struct{})
		go func() { defer close(down); _ = s.Shutdown(t.Context()) }()
		synctest.Wait()
		faults.now = 1
		require.PanicsWithValue(t, "clock", func() { s.Session.End(nil) })
		synctest.Wait()
		require.True(t, kit.IsClosed(wait.returned))
		require.True(t, kit.IsClosed(down))
		require.Equal(t, EndSession, wait.out.End)
	})
}

// The timer cannot be armed for a Wait that only its ctx bounds, and the caller recovers: nobody waits any more.
func TestFaultyClock_AWaitThatPanicsLeavesNothingParked(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		clock, faults := newFaultyClock()
		faults.arm = 1
		s := build(Options{Clock: clock})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.PanicsWithValue(t, "clock", func() {
			_, _ = s.wait(ctx, 11, Remind(time.Second, func(Tally) time.Duration { return 0 }))
		})
		require.Zero(t, s.Len())
		require.EqualValues(t, 1, s.Stats().SendFailed)
		s.checkIdle(t)
	})
}

// A Wait that has joined sends nothing, so the first request goes on without it.
func TestFaultyClock_AJoinedWaitThatPanicsLeavesTheEntry(t *testing.T) {
	clock, faults := newFaultyClock()
	l := New[int](Options{Clock: clock})
	var first kit.Recorder[int]
	require.NoError(t, l.Add(1, kit.MajorityOf3, first.Record, Timeout(Forever)))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	faults.arm = 1
	require.PanicsWithValue(t, "clock", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil, OrJoin()) })
	require.EqualValues(t, 1, l.Stats().SendFailed)
	l.Ack(1, 1)
	l.Ack(1, 2)
	require.NoError(t, first.TakeOne(t).Err)
	kit.CheckCounters(t, l)
}

// The clock exits the goroutine of a Wait when ctx has ended, and again while the stack unwinds.
func TestFaultyClock_AWaitThatExitsLeavesNothingParked(t *testing.T) {
	clock, faults := newFaultyClock()
	l := New[int](Options{Clock: clock})
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	how, _ := kit.TerminationOf(func() {
		_, _ = l.Wait(ctx, 1, kit.MajorityOf3, func() error {
			faults.exits, faults.now = true, 2
			cancel()
			return nil
		})
	})
	require.Equal(t, kit.Goexits, how)
	requireGauges(t, l, 0, 0, 0)
	require.EqualValues(t, 1, l.Stats().Canceled)
	kit.CheckCounters(t, l)
}

// Each step that needs the clock is tried once.
func TestFaultyClock_ThatAlwaysPanicsIsNotAskedAgainAndAgain(t *testing.T) {
	for _, reads := range []bool{true, false} {
		clock, faults := newFaultyClock()
		called := 0
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { called++ }, OnSettled(time.Second, func(Tally) {})))
		breaks := &faults.reset
		if reads {
			breaks = &faults.now
		}
		*breaks = 100
		require.PanicsWithValue(t, "clock", func() { l.FailAll(kit.ErrTest) })
		require.Equal(t, 1, called)
		require.Greater(t, *breaks, 90)
	}
}
