package rules

import (
	"fmt"
	"slices"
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

func TestSweeper_ArmsOnlyForTheEarliestEntry(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	for i := range 1000 {
		require.NoError(t, l.Add(i, OfThree, Ignore, Timeout(time.Hour+time.Duration(i))))
		require.NoError(t, l.Add(-1, OfThree, Ignore))
		require.NoError(t, l.Add(-2, OfThree, Ignore))
		l.Complete(-1, nil)
		l.Complete(-2, nil)
	}
	require.LessOrEqual(t, clock.Armings.Load(), int32(2), "for the first hour, and for the first ten seconds")
	require.Equal(t, 1, clock.Armed())

	// An Add reads the clock once unless it is the earliest; answers never do.
	before := clock.Readings.Load()
	require.NoError(t, l.Add(-1, OfThree, Ignore))
	require.Equal(t, before+1, clock.Readings.Load())
	l.Ack(-1, 1)
	l.Nack(-1, 3, nil)
	l.AckBatch([]int{-1, 5}, 1)
	l.PeerDown(3, nil)
	l.Ack(-1, 2)
	l.Complete(5, nil)
	l.Fail(6, nil)
	l.FailAll(nil)
	require.Equal(t, before+1, clock.Readings.Load())
}

// Whoever arms the timer has parked the entry before: a sweep that comes in between would see neither.
func TestSweeper_IsArmedForWhatIsParkedAlready(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		clock := NewHandClock()
		var s *stand
		var parked []int // at each reading of the clock
		clock.Bend = func(now time.Time) time.Time {
			if s != nil {
				parked = append(parked, s.Len())
			}
			return now
		}
		s = build(Options{Clock: clock})
		require.NoError(t, s.add(11, Ignore))
		require.Greater(t, len(parked), 1)
		require.Equal(t, 0, parked[0], "by this reading the deadline is set")
		for _, n := range parked[1:] {
			require.Equal(t, 1, n, "the timer is armed for what is not parked yet")
		}
	})
}

func TestSweeper_IdleListIsWokenAtMostOnceMore(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.Zero(t, clock.Armed(), "nothing was ever parked")
	for range 5 {
		fired := clock.Fired.Load()
		for i := range 100 {
			require.NoError(t, l.Add(i, Majority(1), Ignore))
			require.Equal(t, AckDecided, l.Ack(i, 1))
		}
		clock.Advance(time.Hour)
		require.LessOrEqual(t, clock.Fired.Load()-fired, int32(1))
		require.Zero(t, clock.Armed())
	}
}

func TestSweeper_ReadsTheClockOnceAndClaimsAllBeforeItCalls(t *testing.T) {
	n := Sized(300, 30)
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, ManualSweep: true})
	called := map[int]int{}
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) {
			called[out.Key]++
			require.Zero(t, l.Len())
			for j := range n {
				require.Equal(t, AckUnknown, l.Ack(j, 1))
			}
		}, Timeout(time.Second+time.Duration(i))))
	}
	clock.Advance(2 * time.Second)
	before := clock.Readings.Load()
	require.Equal(t, n, l.Sweep())
	require.Equal(t, before+1, clock.Readings.Load())
	require.Len(t, called, n)
	require.Zero(t, l.Sweep())
}

func TestSweeper_DoesNotTouchWhatItsCallbacksAdd(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock})
	var times []time.Duration
	var again Callback[int]
	again = func(out Outcome[int]) {
		times = append(times, clock.Now().Sub(FakeStart))
		if len(times) < 5 {
			require.NoError(t, l.Add(out.Key, OfThree, again, Timeout(time.Second)))
		}
	}
	require.NoError(t, l.Add(1, OfThree, again, Timeout(time.Second)))
	clock.Advance(time.Hour)
	require.Equal(t, []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 4 * time.Second, 5 * time.Second}, times)
}

func TestSweeper_KeepsItsInterval(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, SweepInterval: time.Second})
	latest := time.Duration(0)
	for i := range 1000 {
		timeout := 10*time.Second + time.Duration(i)*10*time.Millisecond // to 20 s
		require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) {
			late := clock.Now().Sub(FakeStart) - timeout
			require.GreaterOrEqual(t, late, time.Duration(0))
			latest = max(latest, late)
		}, Timeout(timeout)))
	}
	clock.Advance(time.Hour)
	require.Zero(t, l.Len())
	require.LessOrEqual(t, latest, time.Second)
	require.LessOrEqual(t, clock.Fired.Load(), int32(12))

	// After a pause the first one is exact again.
	require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.Zero(t, l.Len())
}

func TestSweeper_AnIntervalIsAMinuteAtMostOnTheSystemClock(t *testing.T) {
	for _, interval := range []time.Duration{time.Hour, Forever} {
		synctest.Test(t, func(t *testing.T) {
			l := New[int](Options{SweepInterval: interval})
			for range 3 {
				require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Second)))
				time.Sleep(time.Minute + time.Second)
				require.Zero(t, l.Len())
			}
			require.NoError(t, l.Close())
		})
	}
}

func TestSweeper_AnEntryDueWithinTheIntervalIsNotForgotten(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, SweepInterval: time.Second})
	require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(2, OfThree, Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Second - 1)
	require.Equal(t, 1, l.Len())
	clock.Advance(1)
	require.Zero(t, l.Len())
}

func TestSweeper_OneMillisecondOnTheSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var mu sync.Mutex
		sweeps := map[time.Time]int{}
		for i := range 1000 {
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) {
				mu.Lock()
				defer mu.Unlock()
				sweeps[time.Now()]++
			}, Timeout(time.Second+time.Duration(i)*10*time.Microsecond))) // 10 ms of deadlines
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Zero(t, l.Len())
		require.LessOrEqual(t, len(sweeps), 12)
		require.NoError(t, l.Close())
	})
}

func TestSweeper_BlockedCallbackDoesNotStopLaterSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		release, ended := make(chan struct{}), make(chan int, 10)
		require.NoError(t, l.Add(0, OfThree, func(Outcome[int]) { <-release }, Timeout(time.Second)))
		for i := 1; i < 5; i++ {
			require.NoError(t, l.Add(i, OfThree, func(out Outcome[int]) { ended <- out.Key }, Timeout(time.Duration(i+1)*time.Second)))
		}
		time.Sleep(10 * time.Second)
		require.Len(t, ended, 4)
		require.Equal(t, 1, l.Stats().Running)
		close(release)
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

func TestSweeper_TwoOwedFiresDoNotDelayTheNextDeadline(t *testing.T) {
	clock := NewHandClock()
	waiting, due := false, time.Duration(0)
	clock.Meddle = func(call TimerCall, d time.Duration, _ func(time.Duration) bool) bool { // it fires by hand alone
		waited := waiting
		waiting, due = call != Stop, clock.FakeClock.Now().Sub(FakeStart)+d
		return waited
	}
	late := time.Duration(0) // how much too early the next reading is
	clock.Bend = func(now time.Time) time.Time {
		defer func() { late = 0 }()
		return now.Add(-late)
	}
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(3, External(), Ignore, Timeout(510*time.Millisecond)))
	require.NoError(t, l.Add(1, External(), Ignore, Timeout(10*time.Millisecond)))
	clock.Advance(10 * time.Millisecond)
	waiting = false             // the timer has fired, its sweep is on its way
	late = 6 * time.Millisecond // of an Add that was held up since 4 ms
	require.NoError(t, l.Add(2, External(), Ignore, Timeout(5*time.Millisecond)))
	waiting = false
	clock.Finish()
	clock.Finish()
	require.Equal(t, 1, l.Len())
	require.True(t, waiting)
	require.Equal(t, 510*time.Millisecond, due)
}

func TestManualSweep_LeavesItToTheOwner(t *testing.T) {
	clock := NewHandClock()
	var outs Outcomes[int]
	l := New[int](Options{Clock: clock, ManualSweep: true})
	for i := range 3 {
		require.NoError(t, l.Add(i, OfThree, outs.Note, Timeout(time.Duration(i+1)*time.Second)))
	}
	clock.Advance(time.Hour)
	require.Zero(t, clock.Armings.Load())
	require.Equal(t, 3, l.Len())

	// Late, but before the sweep: it still counts.
	require.Equal(t, AckCounted, l.Ack(0, 1))
	require.Equal(t, AckDecided, l.Ack(0, 2))
	require.Equal(t, EndReached, outs.One(t).End)
	require.True(t, l.Complete(1, nil))
	require.Equal(t, EndCompleted, outs.One(t).End)
	require.Equal(t, AckCounted, l.Nack(2, 1, nil))
	require.Equal(t, 1, l.Sweep())
	require.Equal(t, EndTimedOut, outs.One(t).End)
	require.Zero(t, l.Sweep())
	require.NoError(t, l.Close())
	require.Zero(t, l.Sweep(), "closed")
}

func TestSweep_ByHandLeavesTheTimerArmed(t *testing.T) {
	clock := NewHandClock()
	var outs Outcomes[int]
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, outs.Note, Timeout(time.Second)))
	for range 10 {
		clock.Advance(time.Second / 20)
		require.Zero(t, l.Sweep())
	}
	require.Equal(t, 1, clock.Armed())
	clock.Advance(time.Second / 2)
	outs.One(t)
	require.LessOrEqual(t, clock.Fired.Load(), int32(2))
}

func TestSweeper_AddRacingItLosesNoDeadline(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock})
	var called, key int32
	Collide(Rounds(100_000), func() { key++ }, func() {
		clock.Advance(time.Millisecond)
		require.Zero(t, l.Len(), "nobody wakes up for it any more")
		require.Equal(t, key, atomic.LoadInt32(&called))
	},
		func() {
			assert.NoError(t, l.Add(int(key), OfThree, func(Outcome[int]) { atomic.AddInt32(&called, 1) }, Timeout(time.Millisecond)))
		},
		func() { clock.Advance(time.Millisecond) },
	)
	require.Zero(t, clock.Armed())
	Audit(t, l)
}

func TestSweeps_AtOnceCallEachEntryOnce(t *testing.T) {
	clock := NewFakeClock(FakeStart)
	l := New[int](Options{Clock: clock, ManualSweep: true})
	var called, expired atomic.Int32
	sweep := func() { expired.Add(int32(l.Sweep())) }
	n := int32(0)
	Collide(Rounds(5_000), func() {
		for i := range 10 {
			n++
			require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) { called.Add(1) }, Timeout(time.Second)))
		}
		clock.Advance(time.Second)
	}, func() {
		require.Equal(t, n, called.Load())
		require.Equal(t, n, expired.Load())
	}, sweep, sweep, sweep)
}

func TestSweeper_AFakeClockThatMovesDuringEachArmingIsNotLate(t *testing.T) {
	for _, c := range []struct {
		timeout time.Duration
		moves   int // as many as the list makes up for
	}{{time.Minute, 7}, {1, 1}} {
		clock := NewHandClock()
		still, moves := 0, 0
		clock.Bend = func(now time.Time) time.Time {
			if still > 0 {
				still--
			} else if moves > 0 { // another goroutine advances it right after this reading
				moves--
				clock.FakeClock.Advance(time.Second)
			}
			return now
		}
		l := New[int](Options{Clock: clock, Timeout: c.timeout})
		var outs Outcomes[int]
		still, moves = 1, c.moves // the first reading is that of the Add
		require.NoError(t, l.Add(1, External(), outs.Note))
		require.Zero(t, moves)
		next, armed := clock.Next()
		require.True(t, armed)
		require.Equal(t, max(0, c.timeout-clock.FakeClock.Now().Sub(FakeStart)), next)
		clock.Advance(next)
		require.Equal(t, EndTimedOut, outs.One(t).End)
	}
}

// A sweep takes a shard as a whole if all of it is due and nothing in it is special. Each request ends as it would alone.
func TestSweeper_AMassExpiryTellsEachRequestItsOwn(t *testing.T) {
	const n = 600 // more than a sweep ends before it lets others have the shard
	special := func(opt AddOption) func(key int) AddOption {
		return func(key int) AddOption {
			if key == 7 {
				return opt
			}
			return AddOption{}
		}
	}
	for name, option := range map[string]func(key int) AddOption{
		"nothing special": special(AddOption{}),
		"one has a note":  special(Note("seven")),
		"all have notes":  func(key int) AddOption { return Note(key) },
		"one is not due":  special(Timeout(time.Hour)),
	} {
		clock := NewHandClock()
		var outs Outcomes[int]
		told := 0
		l := New[int](Options{Clock: clock, Shards: 1, Capacity: n, Timeout: time.Second, OnEnd: func(e Ended) {
			if e.End == EndTimedOut && e.Waited == time.Second {
				told++
			}
		}})
		for key := range n {
			require.NoError(t, l.Add(key, OfThree, outs.Note, option(key)))
			require.Equal(t, AckCounted, l.Ack(key, 2))
		}
		clock.Advance(time.Second)
		left := l.Len()
		require.Equal(t, name == "one is not due", left == 1, name)
		seen := map[int]bool{}
		for _, out := range outs.Take() {
			seen[out.Key] = true
			require.Equal(t, EndTimedOut, out.End, name)
			require.ErrorIs(t, out.Err, ErrTimeout, name)
			require.True(t, out.Since.Equal(FakeStart), name)
			require.Equal(t, []PeerID{2}, slices.Collect(out.Tally.Acked()), name)
		}
		require.Len(t, seen, n-left, name)
		require.Equal(t, n-left, told, name)
		require.EqualValues(t, n-left, l.Stats().TimedOut, name)
		RequireRoom(t, l, n-left)
	}
}

// A timer that fires for nothing, or finds work, over and over puts off nothing that is parked.
func TestSweeper_WhatEndsBesideAnEntryDoesNotMakeItLate(t *testing.T) {
	const rounds = 60
	for name, round := range map[string]func(s *Stage, key string){
		"the timer finds nothing, later each time": func(s *Stage, key string) {
			require.NoError(t, s.Add(key, OfThree, Ignore, Timeout(1)))
			require.True(t, s.Complete(key, nil))
			s.Clock.Advance(1)
		},
		"a callback": func(s *Stage, key string) {
			require.NoError(t, s.Add(key, OfThree, Ignore))
			require.True(t, s.Extend(key, 0))
			s.Clock.Advance(0)
		},
		"a Wait": func(s *Stage, key string) {
			wait := goWait(s, t.Context(), key, OfThree, nil)
			require.True(t, s.Extend(key, 0))
			s.Clock.Advance(0)
			<-wait.over
		},
		"an entry that settles": func(s *Stage, key string) {
			require.True(t, s.Fail("settles "+key, nil))
			s.Clock.Advance(0)
		},
	} {
		s := NewStage(Options{})
		for i := range rounds {
			require.NoError(t, s.Add(fmt.Sprint("settles ", i), OfThree, Ignore, OnSettled(1, func(Tally) {}), Timeout(Forever)))
		}
		s.Clock.Advance(1)
		ended := time.Duration(0)
		require.NoError(t, s.Add("k", OfThree, func(Outcome[string]) { ended = s.Clock.Now().Sub(FakeStart) }, Timeout(time.Millisecond)))
		for i := range rounds {
			round(s, fmt.Sprint(i))
		}
		s.Clock.Advance(time.Hour)
		require.Equal(t, time.Millisecond+1, ended, name)
	}
}
