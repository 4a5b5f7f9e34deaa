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

// The list treats time as stopped until the clock has caught up, so the timeout counts from then.
func TestClock_TimeoutIsAccurateAfterABackwardJump(t *testing.T) {
	for _, jump := range []time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second, 10 * time.Second, 1000 * time.Second}[:quick.FullOrShort(5, 3)] {
		for _, resolution := range []time.Duration{1, time.Microsecond, time.Millisecond} {
			clock, ahead, timeout := kit.NewHookedClock(), jump, time.Millisecond
			clock.OnNow = func(now time.Time) time.Time { return now.Add(ahead).Truncate(resolution) }
			l := New[int](Options{Clock: clock})
			var ended time.Time
			l.Sweep() // makes the list read the clock before the jump
			ahead = 0
			require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(timeout)))
			clock.Advance(time.Hour)
			late := ended.Sub(kit.StartTime) - jump - timeout
			require.GreaterOrEqual(t, late, time.Duration(0))
			require.Less(t, late, resolution, "the timeout was late after a backward jump of %v", jump)
		}
	}
}

// The first request arms the timer, and the second is added just before the clock's next step.
func TestClock_ThatMovesInStepsCanExpireARequestOneStepEarly(t *testing.T) {
	const step = time.Second
	for timeout, want := range map[time.Duration]time.Duration{step: time.Millisecond, 2 * step: step + time.Millisecond} {
		clock := kit.NewHookedClock()
		clock.OnNow = func(now time.Time) time.Time { return now.Truncate(step) }
		l := New[int](Options{Clock: clock, Timeout: timeout, Shards: 1})
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) {}))
		clock.Advance(step - time.Millisecond)
		added := clock.FakeClock.Now()
		var waited time.Duration
		require.NoError(t, l.Add(2, kit.MajorityOf3, func(Outcome[int]) { waited = clock.FakeClock.Now().Sub(added) }))
		clock.Advance(time.Hour)
		require.Equal(t, want, waited, "with a timeout of %v", timeout)
	}
}

// Now returns a time centuries ahead during one sweep, which expires the request that has a
// deadline. The list then treats time as stopped, so a later request does not expire.
func TestClock_BriefJumpCenturiesAheadDoesNotExpireRequestsAddedAfterIt(t *testing.T) {
	// The clock jumps by twice this duration. The first jump fits in a time.Duration, and the
	// second does not.
	for _, ahead := range []time.Duration{Forever / 3, Forever} {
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
		require.Equal(t, AckDecided, l.Ack(3, 2), "acks must still end a request while time is stopped")
		require.Equal(t, 3, outs.TakeOne(t).Key)
		require.NoError(t, l.Close())
		require.Equal(t, EndClosed, outs.TakeOne(t).End)
		kit.CheckCounters(t, l)
	}
}

// Every timer fires after 90% of its duration.
func TestClock_EarlyTimerDoesNotDelayATimeout(t *testing.T) {
	clock := kit.NewHookedClock()
	clock.OnTimerCall = func(_ kit.TimerCall, d time.Duration, do func(time.Duration) bool) bool { return do(d - d/10) }
	l := New[int](Options{Clock: clock})
	var ended time.Time
	require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(4*time.Second)))
	clock.Advance(time.Minute)
	require.Equal(t, 4*time.Second, ended.Sub(kit.StartTime))
}

// The timer's function is called many times while nothing is due, which makes the list back off. A
// request that is added afterward must still expire exactly at its deadline.
func TestClock_SpuriousTimerCallsDoNotDelayATimeout(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Second)))
	for range 100 {
		clock.RunTimerFunc()
	}
	next, _ := clock.Next()
	require.LessOrEqual(t, next, time.Duration(1<<30), "the backoff must be at most about a second")
	var outs kit.Recorder[int]
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.Equal(t, EndTimedOut, outs.TakeOne(t).End)

	require.NoError(t, l.Add(3, kit.MajorityOf3, outs.Record, Timeout(time.Millisecond)))
	for range 100 { // more spurious calls, this time while the clock moves
		clock.Advance(1)
		clock.RunTimerFunc()
	}
	clock.Advance(time.Millisecond - 100)
	require.Equal(t, 3, outs.TakeOne(t).Key)
	kit.CheckCounters(t, l)
}

// clockFaults configures the faults that the clock from newFaultyClock injects.
type clockFaults struct {
	// The number of upcoming calls of Now, AfterFunc, Timer.Reset and Timer.Stop that panic.
	now, afterFunc, reset, stop int

	exits             bool // call runtime.Goexit instead of panicking, as t.FailNow does
	afterEffect       bool // a timer call takes effect before it panics
	resetCancels      bool // Reset cancels the timer before it panics
	resetReturnsFalse bool // Reset always returns false
}

func newFaultyClock() (*kit.HookedClock, *clockFaults) {
	clock, f := kit.NewHookedClock(), &clockFaults{}
	injectFault := func(n *int) {
		if *n > 0 {
			*n--
			if f.exits {
				runtime.Goexit()
			}
			panic("clock")
		}
	}
	clock.OnNow = func(now time.Time) time.Time { injectFault(&f.now); return now }
	clock.OnTimerCall = func(call kit.TimerCall, d time.Duration, do func(time.Duration) bool) bool {
		n := map[kit.TimerCall]*int{kit.TimerAfterFunc: &f.afterFunc, kit.TimerReset: &f.reset, kit.TimerStop: &f.stop}[call]
		if f.resetCancels && call == kit.TimerReset && *n > 0 {
			clock.ExpireTimer()
		}
		if !f.afterEffect {
			injectFault(n)
		}
		wasPending := do(d)
		injectFault(n)
		return wasPending && !(f.resetReturnsFalse && call == kit.TimerReset)
	}
	return clock, f
}

// One Add panics while it arms the timer, and the caller recovers. The next Add arms the timer
// again.
func TestClock_RequestsExpireOnTimeAfterAPanicInAfterFuncOrReset(t *testing.T) {
	for _, broken := range []string{"AfterFunc", "Reset"} {
		// Request 2 expires either before or after request 1.
		for _, later := range []time.Duration{time.Second, time.Hour} {
			ended := map[int]time.Duration{}
			clock, faults := newFaultyClock()
			l := New[int](Options{Clock: clock})
			add := func(key int, timeout time.Duration) {
				require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) { ended[key] = clock.Now().Sub(kit.StartTime) }, Timeout(timeout)))
			}
			faults.afterFunc = 1
			if broken == "Reset" {
				faults.afterFunc, faults.reset = 0, 1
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

func TestClock_TimerFaultDoesNotPreventLaterTimeoutsOrDone(t *testing.T) {
	type list = *WaitingList[int]
	add := func(l list, key int, timeout time.Duration) {
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(timeout)))
	}
	for name, fault := range map[string]func(c *kit.HookedClock, f *clockFaults, l list){
		"AfterFunc arms and panics": func(c *kit.HookedClock, f *clockFaults, l list) {
			f.afterEffect, f.afterFunc = true, 1
			add(l, 1, time.Second)
		},
		"Reset arms and panics, in an Add": func(c *kit.HookedClock, f *clockFaults, l list) {
			add(l, 1, time.Minute)
			f.afterEffect, f.reset = true, 1
			add(l, 2, time.Second)
		},
		"Reset arms and panics, in a sweep": func(c *kit.HookedClock, f *clockFaults, l list) {
			add(l, 1, time.Second)
			add(l, 2, time.Minute)
			f.afterEffect, f.reset = true, 1
			c.Advance(time.Second)
		},
		"Reset cancels the timer and panics": func(c *kit.HookedClock, f *clockFaults, l list) {
			add(l, 1, time.Minute)
			f.resetCancels, f.reset = true, 1
			add(l, 2, time.Second)
		},
		"Reset always reports false": func(c *kit.HookedClock, f *clockFaults, l list) {
			f.resetReturnsFalse = true
			add(l, 1, time.Minute)
			add(l, 2, time.Second)
		},
		"the timer fires spuriously": func(c *kit.HookedClock, f *clockFaults, l list) {
			add(l, 1, time.Minute)
			c.RunTimerFunc()
		},
		"Stop panics": func(c *kit.HookedClock, f *clockFaults, l list) {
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
			clock.RunTimerFunc() // this would panic if the closed list read the clock
			kit.CheckCounters(t, l)
		})
	}
}

// Because OnEnd is set, the list calls Now when a request ends. OnEnd and the callback must each
// run once, and then the panic must propagate.
func TestClock_CallbackRunsOnceEvenIfNowPanics(t *testing.T) {
	for _, ending := range kit.Endings {
		for i := range 4 {
			noOptions, nowPanics := i%2 == 0, 1+i/2*100
			// A sweep calls Now before it ends any request, so its panic would leave the request
			// parked. A request without options is not in a session.
			if ending.End == EndTimedOut || noOptions && ending.End == EndSession {
				continue
			}
			clock, faults := newFaultyClock()
			onEndCalls, called := 0, 0
			f := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, OnEnd: func(Ended) { onEndCalls++ }}), Clock: clock.FakeClock, Session: new(Session)}
			done := func(Outcome[string]) { called++ }
			if noOptions {
				require.NoError(t, f.Add("k", kit.MajorityOf3, done))
			} else {
				f.Park(t, "k", done)
			}
			faults.now = nowPanics
			how, _ := kit.TerminationOf(func() { ending.Run(f, "k") })
			require.Equal(t, kit.Panics, how, ending.Name)
			require.Equal(t, [2]int{1, 1}, [2]int{onEndCalls, called}, ending.Name)
			requireGauges(t, f.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

func TestClock_PanicInNowDoesNotSkipOnEndForAWaitAtAReachedIndex(t *testing.T) {
	clock, onEndCalls, nowCalls := kit.NewHookedClock(), 0, 0
	w := NewWatermarkList[int](5, Options{Clock: clock, OnEnd: func(Ended) { onEndCalls++ }})
	clock.OnNow = func(now time.Time) time.Time {
		if nowCalls++; nowCalls == 2 {
			panic("clock")
		}
		return now
	}
	kit.TerminationOf(func() { _, _ = w.Wait(t.Context(), 5) })
	require.Equal(t, 1, onEndCalls)
	require.EqualValues(t, 1, w.Stats().Reached)
}

// Now panics after the first Remind callback has returned, when the list schedules the next one.
func TestClock_RemindersContinueAfterAPanicInNow(t *testing.T) {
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

// The failed sweep must arm the timer again. Otherwise the parked requests would never expire.
func TestClock_SweepIsRetriedAfterAPanicInNow(t *testing.T) {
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

// The last request ends during Shutdown, so the list tries to stop its timer, and Stop panics. Done
// must be closed by the time that the timer has fired.
func TestClock_PanicInTimerStopDoesNotPreventTheCallbackOrDone(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, noOptions := range []bool{true, false} {
			if noOptions && ending.End == EndSession {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				clock, faults := newFaultyClock()
				f := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock, Timeout: time.Hour}), Clock: clock.FakeClock, Session: new(Session)}
				var outs kit.Recorder[string]
				if noOptions {
					require.NoError(t, f.Add("k", kit.MajorityOf3, outs.Record))
				} else {
					f.Park(t, "k", outs.Record)
				}
				go func() { _ = f.Shutdown(context.Background()) }()
				synctest.Wait()
				faults.stop = 1
				how, value := kit.TerminationOf(func() { ending.Run(f, "k") })
				require.Equal(t, kit.Panics, how, ending.Name)
				require.Equal(t, "clock", value)
				require.Equal(t, ending.End, outs.TakeOne(t).End)
				require.NoError(t, f.Close())
				clock.Advance(time.Hour)
				require.True(t, kit.IsClosed(f.Done()), ending.Name)
				kit.CheckCounters(t, f.WaitingList)
			})
		}
	}
}

// The entry's only deadline is that of the first Wait's ctx. When that Wait leaves, the list calls
// Now to set a new deadline for the joined request, and that call panics or exits its goroutine.
func TestClock_WaitLeavesASharedEntryEvenIfNowPanicsOrExits(t *testing.T) {
	for _, leave := range []string{"ctx", "session", "ctx, exits", "session, exits"} {
		var events eventLog
		clock, faults := newFaultyClock()
		leave, faults.exits = strings.CutSuffix(leave, ", exits")
		f := &kit.KeyedFixture{WaitingList: New[string](Options{Clock: clock}), Clock: clock.FakeClock, Session: new(Session)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		f.Park(t, "before", events.callback("before"))
		first := startWait(f, ctx, "k", kit.MajorityOf3, nil, InSession(f.Session))
		clock.Advance(time.Minute)
		require.NoError(t, f.Join("k", events.callback("joined")))
		f.Park(t, "after", events.callback("after"))
		faults.now = 1
		if leave == "session" {
			kit.TerminationOf(func() { require.Equal(t, 3, f.Session.End(nil)) })
			require.ElementsMatch(t, []string{"before: session ended", "after: session ended"}, events.take())
			require.Zero(t, f.Session.Len())
		} else {
			cancel()
		}
		<-first.returned
		if leave == "session" || !faults.exits {
			require.Contains(t, []End{EndCanceled, EndSession}, first.out.End)
		}
		clock.Advance(10*time.Second - 1)
		require.Empty(t, events.take(), "the new timeout must count from the last successful call of Now")
		clock.Advance(1)
		require.Equal(t, []string{"joined: timed out"}, events.take())
		require.NoError(t, f.Close())
		kit.CheckCounters(t, f.WaitingList)
	}
}

// Because OnEnd is set, the list calls Now when the session ends its request.
func TestClock_PanicInNowDuringSessionEndStillWakesWaitAndShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, faults := newFaultyClock()
		opts := Options{Clock: clock, OnEnd: func(Ended) {}}
		f := &kit.KeyedFixture{WaitingList: New[string](opts), Clock: clock.FakeClock, Session: new(Session)}
		wait := startWait(f, t.Context(), "k", kit.MajorityOf3, nil, InSession(f.Session))
		shutdownReturned := make(chan struct{})
		go func() { defer close(shutdownReturned); _ = f.Shutdown(t.Context()) }()
		synctest.Wait()
		faults.now = 1
		require.PanicsWithValue(t, "clock", func() { f.Session.End(nil) })
		synctest.Wait()
		require.True(t, kit.IsClosed(wait.returned))
		require.True(t, kit.IsClosed(shutdownReturned))
		require.Equal(t, EndSession, wait.out.End)
	})
}

// Only ctx bounds this Wait. After the panic no goroutine watches ctx, so Wait must remove its
// request as it unwinds.
func TestClock_PanicInAfterFuncDuringWaitLeavesNothingParked(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		clock, faults := newFaultyClock()
		faults.afterFunc = 1
		f := build(Options{Clock: clock})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.PanicsWithValue(t, "clock", func() {
			_, _ = f.wait(ctx, 11, Remind(time.Second, func(Tally) time.Duration { return 0 }))
		})
		require.Zero(t, f.Len())
		require.EqualValues(t, 1, f.Stats().SendFailed)
		f.checkIdle(t)
	})
}

// The joined Wait ends as EndSendFailed. It had nothing to send, so the entry can still succeed.
func TestClock_PanicDuringAJoinedWaitDoesNotEndTheOriginalRequest(t *testing.T) {
	clock, faults := newFaultyClock()
	l := New[int](Options{Clock: clock})
	var first kit.Recorder[int]
	require.NoError(t, l.Add(1, kit.MajorityOf3, first.Record, Timeout(Forever)))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	faults.afterFunc = 1
	require.PanicsWithValue(t, "clock", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil, OrJoin()) })
	require.EqualValues(t, 1, l.Stats().SendFailed)
	l.Ack(1, 1)
	l.Ack(1, 2)
	require.NoError(t, first.TakeOne(t).Err)
	kit.CheckCounters(t, l)
}

// Now calls runtime.Goexit when the Wait finds its ctx canceled, and again while the stack unwinds.
func TestClock_GoexitInNowDuringWaitLeavesNothingParked(t *testing.T) {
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

func TestClock_ListDoesNotLoopIfNowOrResetKeepsPanicking(t *testing.T) {
	for _, inNow := range []bool{true, false} {
		clock, faults := newFaultyClock()
		called := 0
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { called++ }, OnSettled(time.Second, func(Tally) {})))
		panicsLeft := &faults.reset
		if inNow {
			panicsLeft = &faults.now
		}
		*panicsLeft = 100
		require.PanicsWithValue(t, "clock", func() { l.FailAll(kit.ErrTest) })
		require.Equal(t, 1, called)
		require.Greater(t, *panicsLeft, 90)
	}
}
