package rules

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestRemind_RepeatsAfterTheDelayThatTheCallbackReturns(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	backoff := reminderRecorder{clock: f.Clock, delays: []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 1, -1, time.Second}}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, backoff.remind)))
	next, _ := f.Clock.Next()
	require.Equal(t, time.Second, next, "the timer must be armed for the reminder")
	f.Clock.Advance(time.Second - 1)
	require.Empty(t, backoff.calledAt)
	f.Clock.Advance(10*time.Second - time.Second)
	require.Equal(t, []time.Duration{1e9, 2e9, 4e9, 8e9, 8e9 + 1}, backoff.calledAt)
	require.EqualValues(t, 5, f.Stats().Reminded)
	require.Equal(t, 1, f.Len(), "the entry must stay parked until its deadline")
	f.Clock.Advance(1)
	require.Zero(t, f.Len(), "reminders must not move the deadline")
	require.Len(t, backoff.calledAt, 5)
	require.Len(t, backoff.delays, 1)
	kit.CheckCounters(t, f.WaitingList)
}

func TestRemind_StopsOnAZeroDelayAPanicOrTheEntrysEnd(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Timeout: 30 * time.Second, OnPanic: func(any, any, []byte) {}})
		var log []string
		remind := func(name string, again ...time.Duration) AddOption {
			return Remind(time.Second, func(Tally) (next time.Duration) {
				log = append(log, fmt.Sprint(name, " at ", f.clock.Now().Sub(kit.StartTime)))
				require.Equal(t, 1, f.Stats().Running, "Running must count a Remind callback")
				if len(again) > 0 {
					next, again = again[0], again[1:]
				}
				if next < 0 {
					panic(name)
				}
				return next
			})
		}
		require.NoError(t, f.add(11, kit.Ignore, remind("twice", 2*time.Second, 0)))
		f.clock.Advance(time.Minute)
		require.NoError(t, f.add(11, kit.Ignore, remind("panics", -1)))
		f.clock.Advance(time.Minute)
		require.NoError(t, f.add(11, kit.Ignore, remind("ended", time.Second)))
		f.clock.Advance(time.Second)
		require.Equal(t, 1, f.reachUpTo(11))
		f.clock.Advance(time.Minute)
		require.NoError(t, f.add(12, kit.Ignore, remind("never"), Timeout(time.Second)))
		f.clock.Advance(time.Minute)
		require.Equal(t, []string{"twice at 1s", "twice at 3s", "panics at 1m1s", "ended at 2m1s"}, log)
		require.EqualValues(t, 4, f.Stats().Reminded)
		require.EqualValues(t, 1, f.Stats().CallbackPanics)
		for _, bad := range []AddOption{Remind(0, func(Tally) time.Duration { return 0 }), Remind(1, nil)} {
			require.ErrorContains(t, f.add(13, kit.Ignore, bad), "Remind")
		}
		f.checkIdle(t)
	})
}

func TestRemind_ReceivesTheCurrentTally(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", All(1, 2, 3, 4), kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		events.onSettled(tally)
		return time.Second
	})))
	f.Ack("k", 1)
	f.PeerDown(4, kit.ErrTest)
	require.Zero(t, f.Len(), "PeerDown must end the entry that needs all four peers")
	require.NoError(t, f.Add("k", AtLeast(3, 1, 2, 3, 4), kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		events.onSettled(tally)
		_, decided := tally.Decider()
		require.False(t, decided)
		return time.Second
	})))
	f.Ack("k", 1)
	f.Clock.Advance(time.Second)
	f.PeerUp(4)
	f.AckWith("k", 2, "two")
	f.Clock.Advance(time.Second)
	require.Equal(t, []string{"settled: acked [1] refused [4] missing [2 3]", "settled: acked [1 2] refused [] missing [3 4]"}, events.take())
}

func TestRemind_DelayCountsFromWhenTheCallbackReturns(t *testing.T) {
	f := kit.NewKeyedFixture(Options{ManualSweep: true})
	called := 0
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(Tally) time.Duration {
		called++
		f.Clock.Advance(3 * time.Second) // The callback takes three seconds.
		return time.Second
	}), Timeout(Forever)))
	f.Clock.Advance(time.Second)
	require.Zero(t, f.Sweep(), "Sweep must not count a reminder as a timeout")
	require.Zero(t, f.Sweep())
	f.Clock.Advance(time.Second - 1)
	require.Zero(t, f.Sweep())
	require.Equal(t, 1, called)
	f.Clock.Advance(1)
	require.Zero(t, f.Sweep())
	require.Equal(t, 2, called)
	require.Zero(t, f.Clock.Armed(), "with ManualSweep, a reminder must not arm a timer")
}

func TestRemind_IsNotCalledAfterTheEntryEnds(t *testing.T) {
	for _, ending := range kit.Endings {
		f := kit.NewKeyedFixture(Options{})
		late := reminderRecorder{clock: f.Clock}
		require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), InSession(f.Session),
			Remind(time.Hour, late.remind), OnSettled(2*time.Hour, func(Tally) {})))
		// If the deadline and the reminder are due together, the entry ends without a reminder.
		ending.Run(f, "k")
		f.Clock.Advance(3 * time.Hour)
		require.Empty(t, late.calledAt, ending.Name)
		require.Zero(t, f.Stats().Reminded)
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestRemind_IsNotRescheduledByExtend(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	r := reminderRecorder{clock: f.Clock, delays: []time.Duration{5 * time.Second}}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second), Remind(3*time.Second, r.remind)))
	require.True(t, f.Extend("k", time.Minute))
	f.Clock.Advance(4 * time.Second)
	// The deadline moves to 9 s, and the next reminder must stay at 8 s.
	require.True(t, f.Extend("k", 5*time.Second))
	f.Clock.Advance(4 * time.Second)
	require.Equal(t, []time.Duration{3e9, 8e9}, r.calledAt)
	f.Clock.Advance(time.Second)
	require.Zero(t, f.Len())
	kit.CheckCounters(t, f.WaitingList)
}

// A reminder belongs to the entry, and not to the request that passed the Remind option.
func TestRemind_ContinuesWhileAJoinedRequestRemains(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	r := reminderRecorder{clock: f.Clock, delays: []time.Duration{1e9, 1e9, 1e9, 1e9, 1e9}}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, InSession(f.Session), Remind(time.Second, r.remind)))
	require.NoError(t, f.Join("k", kit.Ignore))
	f.Clock.Advance(time.Second)
	require.Equal(t, 1, f.Session.End(nil))
	f.Clock.Advance(2 * time.Second)
	require.Len(t, r.calledAt, 3)
	f.Complete("k", nil)
	f.Clock.Advance(time.Minute)
	require.Len(t, r.calledAt, 3)
}

func TestRemind_MayRunDuringTheSendOfAWait(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	hedge := reminderRecorder{clock: f.Clock, delays: []time.Duration{time.Second}}
	out, err := f.Wait(t.Context(), "k", kit.MajorityOf3, func() error {
		f.Clock.Advance(5 * time.Second)
		require.Len(t, hedge.calledAt, 2)
		f.Ack("k", 1)
		f.Ack("k", 3)
		return nil
	}, Remind(time.Second, hedge.remind))
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	f.Clock.Advance(time.Hour)
	require.Len(t, hedge.calledAt, 2)
	kit.CheckCounters(t, f.WaitingList)
}

func TestRemind_DoneWaitsForARunningReminder(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(Tally) time.Duration {
		require.NoError(t, f.Close())
		requireGauges(t, f.WaitingList, 0, 0, 1)
		require.False(t, kit.IsClosed(f.Done()))
		return time.Second
	})))
	f.Clock.Advance(time.Minute)
	require.True(t, kit.IsClosed(f.Done()))
	require.Zero(t, f.Clock.Armed())
}

// The Remind callback ends its own entry, and then returns a positive delay.
func TestRemind_CallbackThatEndsItsEntryIsNotCalledAgain(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndTimedOut {
			continue // A nested FakeClock.Advance returns before the entry times out.
		}
		var events eventLog
		f := kit.NewKeyedFixture(Options{})
		require.NoError(t, f.Add("k", kit.MajorityOf3, func(out Outcome[string]) {
			events.callback("k")(out)
			// A new entry under the same key must not inherit the reminder.
			_ = f.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(Forever))
		}, Timeout(time.Hour), InSession(f.Session), Remind(time.Second, func(Tally) time.Duration {
			events.record("begins")
			ending.Run(f, "k")
			events.record("ends")
			return time.Second
		})))
		f.Clock.Advance(2 * time.Minute)
		require.Equal(t, []string{"begins", "k: " + ending.End.String(), "ends"}, events.take(), ending.Name)
		requireGauges(t, f.WaitingList, f.Len(), 0, 0)
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestRemind_CallbackThatOutlivesItsEntryDoesNotRescheduleAnotherEntry(t *testing.T) {
	f, reminded := kit.NewKeyedFixture(Options{}), 0
	require.NoError(t, f.Add("old", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		require.Zero(t, tally.End())
		f.Complete("old", nil)
		for key := range 100 { // One of these entries is likely to reuse the old entry's memory.
			require.NoError(t, f.Add(fmt.Sprint(key), kit.MajorityOf3, kit.Ignore, Remind(5*time.Second, func(Tally) time.Duration { reminded++; return 0 })))
		}
		return time.Second
	})))
	f.Clock.Advance(5 * time.Second)
	require.Zero(t, reminded)
	p, _ := f.Get("0")
	require.Equal(t, kit.StartTime.Add(11*time.Second), p.Deadline)
	f.Clock.Advance(time.Second)
	require.Equal(t, 100, reminded)
}

func TestRemind_IsNotCalledAgainAfterAPanicOrGoexit(t *testing.T) {
	for _, how := range []kit.Termination{kit.Panics, kit.Goexits} {
		f := kit.NewKeyedFixture(Options{OnPanic: func(key, value any, _ []byte) { require.Equal(t, [2]any{"k", kit.PanicValue}, [2]any{key, value}) }})
		called := 0
		require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), Remind(time.Second, func(Tally) time.Duration {
			called++
			how.Perform()
			return time.Second
		})))
		other := reminderRecorder{clock: f.Clock, delays: []time.Duration{time.Second}}
		require.NoError(t, f.Add("other", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), Remind(time.Second, other.remind)))
		kit.TerminationOf(func() { f.Clock.Advance(time.Minute) })
		f.Clock.Advance(0)
		require.Equal(t, 1, called)
		require.Len(t, other.calledAt, 2, "the reminders of other entries must still run")
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 1, kit.Goexits: 0}[how], f.Stats().CallbackPanics)
		requireGauges(t, f.WaitingList, 2, 0, 0)
		require.EqualValues(t, 3, f.Stats().Reminded)
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestRemind_QueuesOneCallOnTheExecutorAndDoesNotDelayTheOutcome(t *testing.T) {
	var events eventLog
	executor := new(manualExecutor)
	f := kit.NewKeyedFixture(Options{Executor: executor.submit})
	require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k"), Timeout(time.Hour), Remind(time.Second, func(Tally) time.Duration {
		events.record("reminded")
		return time.Second
	})))
	f.Clock.Advance(time.Minute)
	require.Len(t, executor.queue, 1, "no reminder may be queued until the previous one has returned")
	requireGauges(t, f.WaitingList, 1, 0, 1)
	executor.runNext()
	requireGauges(t, f.WaitingList, 1, 0, 0)
	f.Clock.Advance(time.Second)
	require.Len(t, executor.queue, 1)
	f.Complete("k", nil)
	requireGauges(t, f.WaitingList, 0, 0, 2)
	require.Len(t, executor.queue, 2, "the reminder and the request's callback must be submitted separately")
	reminder := executor.queue[0]
	executor.queue = executor.queue[1:]
	executor.runNext()
	armed, _ := f.Clock.Next()
	reminder()
	next, _ := f.Clock.Next()
	require.Equal(t, armed, next, "the reminder of an ended entry must not reset the timer")
	require.Equal(t, []string{"reminded", "k: completed", "reminded"}, events.take())
	f.Clock.Advance(time.Hour)
	require.Empty(t, executor.queue)
	require.EqualValues(t, 2, f.Stats().Reminded)
	kit.CheckCounters(t, f.WaitingList)
}

func TestRemind_RunningCallbackDoesNotKeepAnEndedEntryInMemory(t *testing.T) {
	type payload = [1 << 20]byte
	f := kit.NewKeyedFixture(Options{ManualSweep: true})
	begun, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	var held []weak.Pointer[payload]
	hold := func() *payload {
		p := new(payload)
		held = append(held, weak.Make(p))
		return p
	}
	done, settled := hold(), hold()
	require.NoError(t, f.Add("k", kit.MajorityOf3, func(Outcome[string]) { done[0]++ }, Note(hold()),
		OnSettled(time.Hour, func(Tally) { settled[0]++ }),
		Remind(time.Second, func(Tally) time.Duration { close(begun); <-release; return 0 })))
	f.Clock.Advance(time.Second)
	go f.Sweep()
	<-begun
	for peer := range PeerID(3) {
		f.AckWith("k", peer+1, hold())
	}
	runtime.GC()
	for i, p := range held {
		require.True(t, p.Value() == nil, "payload %d is still in memory after the entry has settled", i)
	}
}

func TestRemind_RacingTheDecidingAckSchedulesNoFurtherReminder(t *testing.T) {
	list, clock := newManualSweepList(Options{})
	var done, reminded atomic.Int32
	first, second := alignRacers(func() { list.Ack(1, 2) }, func() { list.Sweep() })
	total := uint64(0)
	kit.Race(kit.Rounds(20_000), func() {
		done.Store(0)
		reminded.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, func(Outcome[int]) { done.Add(1) },
			Remind(1, func(Tally) time.Duration { reminded.Add(1); return 1 })))
		list.Ack(1, 1)
		clock.Advance(1)
	}, func() {
		total += uint64(reminded.Load())
		require.EqualValues(t, 1, done.Load())
		require.LessOrEqual(t, reminded.Load(), int32(1))
		clock.Advance(time.Second)
		list.Sweep()
		st := list.Stats()
		require.Equal(t, total, st.Reminded, "a reminder ran after the entry had ended")
		require.Zero(t, st.Running)
	}, first, second)
	kit.CheckCounters(t, list)
}

// Two sweeping goroutines race the deciding ack. The reminder repeats with the shortest possible
// delay.
func TestRemind_CallsDoNotOverlapUnderConcurrentSweeps(t *testing.T) {
	var done, running, reminded atomic.Int32
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, ManualSweep: true, Shards: 1})
	kit.Race(kit.Rounds(20_000), func() {
		done.Store(0)
		reminded.Store(0)
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { done.Add(1) }, Remind(1, func(Tally) time.Duration {
			if running.Add(1) > 1 {
				t.Error("two reminders of one entry ran concurrently")
			}
			reminded.Add(1)
			clock.Advance(1)
			running.Add(-1)
			return 1
		})))
		clock.Advance(1)
	}, func() {
		require.EqualValues(t, 1, done.Load())
		require.LessOrEqual(t, reminded.Load(), int32(4))
		requireGauges(t, l, 0, 0, 0)
	},
		func() { l.Sweep(); l.Sweep() },
		func() { l.Sweep(); l.Sweep() },
		func() { l.Ack(1, 1) },
	)
	kit.CheckCounters(t, l)
}
