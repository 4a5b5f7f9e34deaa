package rules

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSweeper_ArmsOnlyForTheEarliestEntry(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	for i := range 1000 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour+time.Duration(i))))
		require.NoError(t, l.Add(-1, kit.MajorityOf3, kit.Ignore))
		require.NoError(t, l.Add(-2, kit.MajorityOf3, kit.Ignore))
		l.Complete(-1, nil)
		l.Complete(-2, nil)
	}
	require.LessOrEqual(t, clock.TimersSet.Load(), int32(2), "for the first hour, and for the first ten seconds")
	require.Equal(t, 1, clock.Armed())

	// An Add reads the clock once unless it is the earliest; answers never do.
	before := clock.NowCalls.Load()
	require.NoError(t, l.Add(-1, kit.MajorityOf3, kit.Ignore))
	require.Equal(t, before+1, clock.NowCalls.Load())
	l.Ack(-1, 1)
	l.Nack(-1, 3, nil)
	l.AckBatch([]int{-1, 5}, 1)
	l.PeerDown(3, nil)
	l.Ack(-1, 2)
	l.Complete(5, nil)
	l.Fail(6, nil)
	l.FailAll(nil)
	require.Equal(t, before+1, clock.NowCalls.Load())
}

// Whoever arms the timer has parked the entry before: a sweep that comes in between would see neither.
func TestSweeper_IsArmedForWhatIsParkedAlready(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		clock := kit.NewHookedClock()
		var s *fixture
		var parked []int // at each reading of the clock
		clock.OnNow = func(now time.Time) time.Time {
			if s != nil {
				parked = append(parked, s.Len())
			}
			return now
		}
		s = build(Options{Clock: clock})
		require.NoError(t, s.add(11, kit.Ignore))
		require.Greater(t, len(parked), 1)
		require.Equal(t, 0, parked[0], "by this reading the deadline is set")
		for _, n := range parked[1:] {
			require.Equal(t, 1, n, "the timer is armed for what is not parked yet")
		}
	})
}

func TestSweeper_IdleListIsWokenAtMostOnceMore(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.Zero(t, clock.Armed(), "nothing was ever parked")
	for range 5 {
		fired := clock.TimersFired.Load()
		for i := range 100 {
			require.NoError(t, l.Add(i, Majority(1), kit.Ignore))
			require.Equal(t, AckDecided, l.Ack(i, 1))
		}
		clock.Advance(time.Hour)
		require.LessOrEqual(t, clock.TimersFired.Load()-fired, int32(1))
		require.Zero(t, clock.Armed())
	}
}

func TestSweep_ByHandLeavesTheTimerArmed(t *testing.T) {
	clock := kit.NewHookedClock()
	var outs kit.Recorder[int]
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, Timeout(time.Second)))
	for range 10 {
		clock.Advance(time.Second / 20)
		require.Zero(t, l.Sweep())
	}
	require.Equal(t, 1, clock.Armed())
	clock.Advance(time.Second / 2)
	outs.TakeOne(t)
	require.LessOrEqual(t, clock.TimersFired.Load(), int32(2))
}

// A sweep by hand has done what the timer was armed for, so that the timer fires for nothing, while the clock stands still.
func TestSweep_ByHandMakesNothingLateThatTheTimerHasToDo(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l, settled := New[int](Options{Clock: clock}), 0
	note := func(Tally) { settled++ }
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, OnSettled(time.Millisecond, note)))
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, OnSettled(1, note)))
	l.FailAll(nil)
	l.Sweep()
	require.Equal(t, 1, settled)
	clock.Advance(1)
	require.Equal(t, 2, settled)
}

// A timer that fires for nothing, or finds work, over and over puts off nothing that is parked.
func TestSweeper_WhatEndsBesideAnEntryDoesNotMakeItLate(t *testing.T) {
	const rounds = 60
	for name, round := range map[string]func(s *kit.KeyedFixture, key string){
		"the timer finds nothing, later each time": func(s *kit.KeyedFixture, key string) {
			require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(1)))
			require.True(t, s.Complete(key, nil))
			s.Clock.Advance(1)
		},
		"a callback": func(s *kit.KeyedFixture, key string) {
			require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore))
			require.True(t, s.Extend(key, 0))
			s.Clock.Advance(0)
		},
		"a Wait": func(s *kit.KeyedFixture, key string) {
			wait := startWait(s, t.Context(), key, kit.MajorityOf3, nil)
			require.True(t, s.Extend(key, 0))
			s.Clock.Advance(0)
			<-wait.returned
		},
		"an entry that settles": func(s *kit.KeyedFixture, key string) {
			require.True(t, s.Fail("settles "+key, nil))
			s.Clock.Advance(0)
		},
	} {
		s := kit.NewKeyedFixture(Options{})
		for i := range rounds {
			require.NoError(t, s.Add(fmt.Sprint("settles ", i), kit.MajorityOf3, kit.Ignore, OnSettled(1, func(Tally) {}), Timeout(Forever)))
		}
		s.Clock.Advance(1)
		ended := time.Duration(0)
		require.NoError(t, s.Add("k", kit.MajorityOf3, func(Outcome[string]) { ended = s.Clock.Now().Sub(kit.StartTime) }, Timeout(time.Millisecond)))
		for i := range rounds {
			round(s, fmt.Sprint(i))
		}
		s.Clock.Advance(time.Hour)
		require.Equal(t, time.Millisecond+1, ended, name)
	}
}

// What has ended settles at the next sweep if its time was over. If every member answers before that, the timer fires
// for nothing, while the clock stands still.
func TestSweeper_CallsThatHaveBecomeNeedlessMakeNothingLate(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock})
	ended := time.Time{}
	for key := range 60 {
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) {}, OnSettled(time.Nanosecond, func(Tally) {})))
	}
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(-1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(10*time.Millisecond)))
	for key := range 60 {
		l.Complete(key, nil) // it could settle at once
		for peer := range PeerID(3) {
			l.Ack(key, peer+1)
		}
		clock.Advance(0)
	}
	clock.Advance(time.Second)
	require.Equal(t, kit.StartTime.Add(11*time.Millisecond), ended)
	require.NoError(t, l.Close())
}

func TestSweeper_TwoOwedFiresDoNotDelayTheNextDeadline(t *testing.T) {
	clock := kit.NewHookedClock()
	waiting, due := false, time.Duration(0)
	clock.OnTimerCall = func(call kit.TimerCall, d time.Duration, _ func(time.Duration) bool) bool { // it fires by hand alone
		waited := waiting
		waiting, due = call != kit.TimerStop, clock.FakeClock.Now().Sub(kit.StartTime)+d
		return waited
	}
	late := time.Duration(0) // how much too early the next reading is
	clock.OnNow = func(now time.Time) time.Time {
		defer func() { late = 0 }()
		return now.Add(-late)
	}
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(3, External(), kit.Ignore, Timeout(510*time.Millisecond)))
	require.NoError(t, l.Add(1, External(), kit.Ignore, Timeout(10*time.Millisecond)))
	clock.Advance(10 * time.Millisecond)
	waiting = false             // the timer has fired, its sweep is on its way
	late = 6 * time.Millisecond // of an Add that was held up since 4 ms
	require.NoError(t, l.Add(2, External(), kit.Ignore, Timeout(5*time.Millisecond)))
	waiting = false
	clock.RunTimerFunc()
	clock.RunTimerFunc()
	require.Equal(t, 1, l.Len())
	require.True(t, waiting)
	require.Equal(t, 510*time.Millisecond, due)
}

func TestSweeper_AFakeClockThatMovesDuringEachArmingIsNotLate(t *testing.T) {
	for _, c := range []struct {
		timeout time.Duration
		moves   int // as many as the list makes up for
	}{{time.Minute, 7}, {1, 1}} {
		clock := kit.NewHookedClock()
		still, moves := 0, 0
		clock.OnNow = func(now time.Time) time.Time {
			if still > 0 {
				still--
			} else if moves > 0 { // another goroutine advances it right after this reading
				moves--
				clock.FakeClock.Advance(time.Second)
			}
			return now
		}
		l := New[int](Options{Clock: clock, Timeout: c.timeout})
		var outs kit.Recorder[int]
		still, moves = 1, c.moves // the first reading is that of the Add
		require.NoError(t, l.Add(1, External(), outs.Record))
		require.Zero(t, moves)
		next, armed := clock.Next()
		require.True(t, armed)
		require.Equal(t, max(0, c.timeout-clock.FakeClock.Now().Sub(kit.StartTime)), next)
		clock.Advance(next)
		require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
	}
}

func TestSweeper_AddRacingItLosesNoDeadline(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock})
	var called, key int32
	kit.Race(kit.Rounds(100_000), func() { key++ }, func() {
		clock.Advance(time.Millisecond)
		require.Zero(t, l.Len(), "nobody wakes up for it any more")
		require.Equal(t, key, atomic.LoadInt32(&called))
	},
		func() {
			assert.NoError(t, l.Add(int(key), kit.MajorityOf3, func(Outcome[int]) { atomic.AddInt32(&called, 1) }, Timeout(time.Millisecond)))
		},
		func() { clock.Advance(time.Millisecond) },
	)
	require.Zero(t, clock.Armed())
	kit.CheckCounters(t, l)
}

// A sweep has entries to end. What is parked after it has looked, and before it arms the timer for the rest, must
// not be forgotten: nobody else will arm the timer.
func TestAddBesideASweepThatEndsOthersHasItsDeadline(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var expired atomic.Int32
		note := func(Outcome[int]) { expired.Add(1) }
		var err error
		first, second := alignRacers(
			func() { err = f.add(100, note, Timeout(time.Millisecond)) }, func() { f.clock.Advance(time.Millisecond) })
		kit.Race(kit.Rounds(40_000), func() {
			expired.Store(0)
			for key := range 8 {
				require.NoError(t, f.add(11+key, note, Timeout(time.Millisecond)))
			}
		}, func() {
			require.NoError(t, err)
			f.clock.Advance(time.Millisecond)
			require.EqualValues(t, 9, expired.Load(), "a deadline without a timer")
			require.Zero(t, f.clock.Armed())
		}, first, second)
		f.checkIdle(t)
	})
}

// Both find that the timer has to be armed earlier. The later deadline must not have the last word.
func TestTwoAddsAtOnceArmTheTimerForTheEarlier(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var errs [2]error
		var soon atomic.Int32
		first, second := alignRacers(
			func() {
				errs[0] = f.add(11, func(Outcome[int]) { soon.Add(1) }, Timeout(time.Millisecond))
			},
			func() { errs[1] = f.add(12, kit.Ignore[int], Timeout(time.Second)) })
		kit.Race(kit.Rounds(40_000), func() { soon.Store(0) }, func() {
			require.Equal(t, [2]error{}, errs)
			f.clock.Advance(time.Millisecond)
			require.EqualValues(t, 1, soon.Load(), "the earlier one waits for the later one's timer")
			f.clock.Advance(time.Second)
			require.Zero(t, f.clock.Armed())
		}, first, second)
		f.checkIdle(t)
	})
}

// The race detector sees anything that the two calls share without a lock.
func TestTimerThatFiresTwiceAtOnce(t *testing.T) {
	clock := kit.NewHookedClock()
	list := New[int](Options{Clock: clock, Shards: 1})
	require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour)))
	first, second := alignRacers(clock.RunTimerFunc, clock.RunTimerFunc)
	kit.Race(kit.Rounds(10_000), func() {}, func() { require.Equal(t, 1, list.Len()) }, first, second)
	clock.Advance(time.Hour)
	require.Zero(t, list.Len())
}
