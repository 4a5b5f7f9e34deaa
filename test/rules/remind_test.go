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

func TestRemind_AgainAfterThePauseItAsksFor(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	backoff := reminderRecorder{clock: s.Clock, delays: []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 1, -1, time.Second}}
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, backoff.remind)))
	next, _ := s.Clock.Next()
	require.Equal(t, time.Second, next, "the timer is armed for the reminder")
	s.Clock.Advance(time.Second - 1)
	require.Empty(t, backoff.calledAt)
	s.Clock.Advance(10*time.Second - time.Second)
	require.Equal(t, []time.Duration{1e9, 2e9, 4e9, 8e9, 8e9 + 1}, backoff.calledAt)
	require.EqualValues(t, 5, s.Stats().Reminded)
	require.Equal(t, 1, s.Len(), "it is still parked")
	s.Clock.Advance(1)
	require.Zero(t, s.Len(), "its deadline was not moved")
	require.Len(t, backoff.calledAt, 5)
	require.Len(t, backoff.delays, 1)
	kit.CheckCounters(t, s.WaitingList)
}

func TestRemind_CallsUntilItIsToldNotToOrTheEntryEnds(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		s := build(Options{Timeout: 30 * time.Second, OnPanic: func(any, any, []byte) {}})
		var log []string
		remind := func(name string, again ...time.Duration) AddOption {
			return Remind(time.Second, func(Tally) (next time.Duration) {
				log = append(log, fmt.Sprint(name, " at ", s.clock.Now().Sub(kit.StartTime)))
				require.Equal(t, 1, s.Stats().Running, "it is a call like others")
				if len(again) > 0 {
					next, again = again[0], again[1:]
				}
				if next < 0 {
					panic(name)
				}
				return next
			})
		}
		require.NoError(t, s.add(11, kit.Ignore, remind("twice", 2*time.Second, 0)))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(11, kit.Ignore, remind("panics", -1)))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(11, kit.Ignore, remind("ended", time.Second)))
		s.clock.Advance(time.Second)
		require.Equal(t, 1, s.reachUpTo(11))
		s.clock.Advance(time.Minute)
		require.NoError(t, s.add(12, kit.Ignore, remind("never"), Timeout(time.Second)))
		s.clock.Advance(time.Minute)
		require.Equal(t, []string{"twice at 1s", "twice at 3s", "panics at 1m1s", "ended at 2m1s"}, log)
		require.EqualValues(t, 4, s.Stats().Reminded)
		require.EqualValues(t, 1, s.Stats().CallbackPanics)
		for _, bad := range []AddOption{Remind(0, func(Tally) time.Duration { return 0 }), Remind(1, nil)} {
			require.ErrorContains(t, s.add(13, kit.Ignore, bad), "Remind")
		}
		s.checkIdle(t)
	})
}

func TestRemind_TellsTheTallySoFar(t *testing.T) {
	var j eventLog
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", All(1, 2, 3, 4), kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		j.onSettled(tally)
		_, decided := tally.Decider()
		require.False(t, decided)
		return time.Second
	})))
	s.Ack("k", 1)
	s.PeerDown(4, kit.ErrTest)
	require.Zero(t, s.Len(), "all of four")
	require.NoError(t, s.Add("k", AtLeast(3, 1, 2, 3, 4), kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		j.onSettled(tally)
		return time.Second
	})))
	s.Ack("k", 1)
	s.Clock.Advance(time.Second)
	s.PeerUp(4)
	s.AckWith("k", 2, "two")
	s.Clock.Advance(time.Second)
	require.Equal(t, []string{"settled: acked [1] refused [4] missing [2 3]", "settled: acked [1 2] refused [] missing [3 4]"}, j.take())
}

func TestRemind_CountsThePauseFromItsReturn(t *testing.T) {
	s := kit.NewKeyedFixture(Options{ManualSweep: true})
	called := 0
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(Tally) time.Duration {
		called++
		s.Clock.Advance(3 * time.Second) // it takes its time
		return time.Second
	}), Timeout(Forever)))
	s.Clock.Advance(time.Second)
	require.Zero(t, s.Sweep(), "a reminder is no expiry")
	require.Zero(t, s.Sweep())
	s.Clock.Advance(time.Second - 1)
	require.Zero(t, s.Sweep())
	require.Equal(t, 1, called)
	s.Clock.Advance(1)
	require.Zero(t, s.Sweep())
	require.Equal(t, 2, called)
	require.Zero(t, s.Clock.Armed(), "its owner sweeps")
}

func TestRemind_NotAfterTheEnd(t *testing.T) {
	for _, ending := range kit.Endings {
		s := kit.NewKeyedFixture(Options{})
		late := reminderRecorder{clock: s.Clock}
		require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), InSession(s.Session),
			Remind(time.Hour, late.remind), OnSettled(2*time.Hour, func(Tally) {})))
		ending.Run(s, "k") // the deadline and the reminder at once: it only ends
		s.Clock.Advance(3 * time.Hour)
		require.Empty(t, late.calledAt, ending.Name)
		require.Zero(t, s.Stats().Reminded)
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestRemind_ExtendDoesNotMoveIt(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	r := reminderRecorder{clock: s.Clock, delays: []time.Duration{5 * time.Second}}
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second), Remind(3*time.Second, r.remind)))
	require.True(t, s.Extend("k", time.Minute))
	s.Clock.Advance(4 * time.Second)
	require.True(t, s.Extend("k", 5*time.Second)) // before the next reminder, at 8
	s.Clock.Advance(4 * time.Second)
	require.Equal(t, []time.Duration{3e9, 8e9}, r.calledAt)
	s.Clock.Advance(time.Second)
	require.Zero(t, s.Len())
	kit.CheckCounters(t, s.WaitingList)
}

// The reminder belongs to the entry: it goes on when the waiter that asked for it has left.
func TestRemind_GoesOnWhileOneWaiterIsLeft(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	r := reminderRecorder{clock: s.Clock, delays: []time.Duration{1e9, 1e9, 1e9, 1e9, 1e9}}
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, InSession(s.Session), Remind(time.Second, r.remind)))
	require.NoError(t, s.Join("k", kit.Ignore))
	s.Clock.Advance(time.Second)
	require.Equal(t, 1, s.Session.End(nil))
	s.Clock.Advance(2 * time.Second)
	require.Len(t, r.calledAt, 3)
	s.Complete("k", nil)
	s.Clock.Advance(time.Minute)
	require.Len(t, r.calledAt, 3)
}

func TestRemind_MayOverlapAWaitsSend(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	hedge := reminderRecorder{clock: s.Clock, delays: []time.Duration{time.Second}}
	out, err := s.Wait(t.Context(), "k", kit.MajorityOf3, func() error {
		s.Clock.Advance(5 * time.Second)
		require.Len(t, hedge.calledAt, 2)
		s.Ack("k", 1)
		s.Ack("k", 3)
		return nil
	}, Remind(time.Second, hedge.remind))
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	s.Clock.Advance(time.Hour)
	require.Len(t, hedge.calledAt, 2)
	kit.CheckCounters(t, s.WaitingList)
}

func TestRemind_DoneWaitsForIt(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(Tally) time.Duration {
		require.NoError(t, s.Close())
		requireGauges(t, s.WaitingList, 0, 0, 1)
		require.False(t, kit.IsClosed(s.Done()))
		return time.Second
	})))
	s.Clock.Advance(time.Minute)
	require.True(t, kit.IsClosed(s.Done()))
	require.Zero(t, s.Clock.Armed())
}

// The function ends its entry, and asks to be called again.
func TestRemind_ThatEndsItsEntryIsNotCalledAgain(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndTimedOut {
			continue // an Advance inside another only moves the target
		}
		var j eventLog
		s := kit.NewKeyedFixture(Options{})
		require.NoError(t, s.Add("k", kit.MajorityOf3, func(out Outcome[string]) {
			j.callback("k")(out)
			_ = s.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(Forever)) // the next use of the key has no reminder
		}, Timeout(time.Hour), InSession(s.Session), Remind(time.Second, func(Tally) time.Duration {
			j.record("begins")
			ending.Run(s, "k")
			j.record("ends")
			return time.Second
		})))
		s.Clock.Advance(2 * time.Minute)
		require.Equal(t, []string{"begins", "k: " + ending.End.String(), "ends"}, j.take(), ending.Name)
		requireGauges(t, s.WaitingList, s.Len(), 0, 0)
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestRemind_ThatOutlivesItsEntryDoesNotRescheduleAnother(t *testing.T) {
	s, reminded := kit.NewKeyedFixture(Options{}), 0
	require.NoError(t, s.Add("old", kit.MajorityOf3, kit.Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		require.Zero(t, tally.End())
		s.Complete("old", nil)
		for key := range 100 { // one of them would get the old entry's memory
			require.NoError(t, s.Add(fmt.Sprint(key), kit.MajorityOf3, kit.Ignore, Remind(5*time.Second, func(Tally) time.Duration { reminded++; return 0 })))
		}
		return time.Second
	})))
	s.Clock.Advance(5 * time.Second)
	require.Zero(t, reminded)
	p, _ := s.Get("0")
	require.Equal(t, kit.StartTime.Add(11*time.Second), p.Deadline)
	s.Clock.Advance(time.Second)
	require.Equal(t, 100, reminded)
}

func TestRemind_NotAgainAfterAPanicOrExit(t *testing.T) {
	for _, how := range []kit.Termination{kit.Panics, kit.Goexits} {
		s := kit.NewKeyedFixture(Options{OnPanic: func(key, value any, _ []byte) { require.Equal(t, [2]any{"k", kit.PanicValue}, [2]any{key, value}) }})
		called := 0
		require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), Remind(time.Second, func(Tally) time.Duration {
			called++
			how.Perform()
			return time.Second
		})))
		other := reminderRecorder{clock: s.Clock, delays: []time.Duration{time.Second}}
		require.NoError(t, s.Add("other", kit.MajorityOf3, kit.Ignore, Timeout(time.Hour), Remind(time.Second, other.remind)))
		kit.TerminationOf(func() { s.Clock.Advance(time.Minute) })
		s.Clock.Advance(0)
		require.Equal(t, 1, called)
		require.Len(t, other.calledAt, 2, "others are reminded of all the same")
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 1, kit.Goexits: 0}[how], s.Stats().CallbackPanics)
		requireGauges(t, s.WaitingList, 2, 0, 0)
		require.EqualValues(t, 3, s.Stats().Reminded)
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestRemind_OneAtATimeAndTheEndOvertakesIt(t *testing.T) {
	var j eventLog
	h := new(manualExecutor)
	s := kit.NewKeyedFixture(Options{Executor: h.submit})
	require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("k"), Timeout(time.Hour), Remind(time.Second, func(Tally) time.Duration {
		j.record("reminded")
		return time.Second
	})))
	s.Clock.Advance(time.Minute)
	require.Len(t, h.queue, 1, "the next comes after the first is back")
	requireGauges(t, s.WaitingList, 1, 0, 1)
	h.runNext()
	requireGauges(t, s.WaitingList, 1, 0, 0)
	s.Clock.Advance(time.Second)
	require.Len(t, h.queue, 1)
	s.Complete("k", nil)
	requireGauges(t, s.WaitingList, 0, 0, 2)
	require.Len(t, h.queue, 2, "a run for each call")
	reminder := h.queue[0]
	h.queue = h.queue[1:]
	h.runNext()
	armed, _ := s.Clock.Next()
	reminder()
	next, _ := s.Clock.Next()
	require.Equal(t, armed, next, "nothing is to come")
	require.Equal(t, []string{"reminded", "k: completed", "reminded"}, j.take())
	s.Clock.Advance(time.Hour)
	require.Empty(t, h.queue)
	require.EqualValues(t, 2, s.Stats().Reminded)
	kit.CheckCounters(t, s.WaitingList)
}

func TestRemind_ThatStillRunsKeepsNothingOfItsEntryAlive(t *testing.T) {
	type payload = [1 << 20]byte
	s := kit.NewKeyedFixture(Options{ManualSweep: true})
	begun, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	var held []weak.Pointer[payload]
	hold := func() *payload {
		p := new(payload)
		held = append(held, weak.Make(p))
		return p
	}
	done, settled := hold(), hold()
	require.NoError(t, s.Add("k", kit.MajorityOf3, func(Outcome[string]) { done[0]++ }, Note(hold()),
		OnSettled(time.Hour, func(Tally) { settled[0]++ }),
		Remind(time.Second, func(Tally) time.Duration { close(begun); <-release; return 0 })))
	s.Clock.Advance(time.Second)
	go s.Sweep()
	<-begun
	for peer := range PeerID(3) {
		s.AckWith("k", peer+1, hold())
	}
	runtime.GC()
	for i, p := range held {
		require.True(t, p.Value() == nil, "%d: the entry has ended and settled", i)
	}
}

func TestReminderBesideTheEndLeavesNothingBehind(t *testing.T) {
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
		require.Equal(t, total, st.Reminded, "what has ended is not reminded of")
		require.Zero(t, st.Running)
	}, first, second)
	kit.CheckCounters(t, list)
}

// Two sweeps, the end and an early deadline race a reminder that asks for the shortest pause.
func TestRemind_OneAtATimeWhoeverSweeps(t *testing.T) {
	var done, running, reminded atomic.Int32
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, ManualSweep: true, Shards: 1})
	kit.Race(kit.Rounds(20_000), func() {
		done.Store(0)
		reminded.Store(0)
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { done.Add(1) }, Remind(1, func(Tally) time.Duration {
			if running.Add(1) > 1 {
				t.Error("two at a time")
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
