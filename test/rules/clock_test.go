package rules

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestClock_StopsExactlyAtTheDeadline(t *testing.T) {
	for _, timeout := range []time.Duration{1, 999, time.Microsecond, time.Millisecond, 10 * time.Second, time.Hour, 24 * 365 * 100 * time.Hour} {
		for _, added := range []time.Duration{0, 1, time.Second, 1<<40 - 1} {
			var outs Outcomes[int]
			clock := NewHandClock()
			l := New[int](Options{Clock: clock})
			clock.Advance(added)
			require.NoError(t, l.Add(1, OfThree, outs.Note, Timeout(timeout)))
			clock.Advance(timeout - 1)
			require.Empty(t, outs.Take(), "%v after %v", timeout, added)
			require.Equal(t, 1, l.Len())

			clock.Advance(1)

			out := outs.One(t)
			require.Equal(t, EndTimedOut, out.End)
			require.ErrorIs(t, out.Err, ErrTimeout)
			require.LessOrEqual(t, clock.Fired.Load(), int32(2), "sweeps")
			require.Zero(t, clock.Armed(), "nothing is parked")
			require.Equal(t, AckUnknown, l.Ack(1, 1))
			require.EqualValues(t, 1, l.Stats().AcksUnknown)
			_, ok := l.Get(1)
			require.False(t, ok)
			Audit(t, l)
		}
	}
}

func TestClock_ShortTimeoutAmongLongOnesIsOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		start, ended := time.Now(), time.Duration(0)
		require.NoError(t, l.Add(-1, OfThree, func(Outcome[int]) { ended = time.Since(start) }, Timeout(50*time.Millisecond)))
		for i := range 100 {
			require.NoError(t, l.Add(i, OfThree, Ignore, Timeout(10*time.Second)))
			time.Sleep(10 * time.Millisecond)
		}
		synctest.Wait()
		require.Equal(t, 50*time.Millisecond, ended)
		require.Equal(t, 100, l.Len())
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

func TestClock_EachDeadlineComesOnItsOwn(t *testing.T) {
	orders := [][]time.Duration{
		{10 * time.Second, 100 * time.Millisecond},
		{math.MaxInt64, 10 * time.Second, 1, 100 * time.Millisecond, math.MaxInt64 - 1},
		{1, 2, 3, 4, 5}, {5, 4, 3, 2, 1}, {time.Hour, time.Second, time.Hour, time.Second},
	}
	t.Run("fake clock", func(t *testing.T) {
		for _, timeouts := range orders {
			clock := NewFakeClock(FakeStart)
			l := New[int](Options{Clock: clock})
			var ended []time.Duration
			for i, timeout := range timeouts {
				require.NoError(t, l.Add(i, OfThree, func(Outcome[int]) {
					ended = append(ended, clock.Now().Sub(FakeStart))
				}, Timeout(timeout)))
			}
			clock.Advance(2 * time.Hour)
			require.Equal(t, finite(timeouts), ended)
			require.NoError(t, l.Close())
		}
	})
	t.Run("system clock", func(t *testing.T) {
		for _, timeouts := range orders {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{})
				start := time.Now()
				var ended Outcomes[int]
				for i, timeout := range timeouts {
					require.NoError(t, l.Add(i, OfThree, func(out Outcome[int]) {
						if out.End == EndClosed {
							return
						}
						late := time.Since(start) - timeout
						assert.True(t, late >= 0 && late <= time.Millisecond, "%v was late by %v", timeout, late)
						ended.Note(out)
					}, Timeout(timeout)))
				}
				time.Sleep(2 * time.Hour)
				require.Len(t, ended.Take(), len(finite(timeouts)))
				require.NoError(t, l.Close())
				<-l.Done()
			})
		}
	})
}

// finite returns the timeouts that come to an end within hours, sorted.
func finite(timeouts []time.Duration) []time.Duration {
	return slices.Sorted(func(yield func(time.Duration) bool) {
		for _, d := range timeouts {
			if d < math.MaxInt64/2 && !yield(d) {
				return
			}
		}
	})
}

func TestClock_TimeoutsSaturate(t *testing.T) {
	for _, never := range []time.Duration{math.MaxInt64, math.MaxInt64 - 1, math.MaxInt64 - 1e9} {
		clock := NewHandClock()
		l := New[int](Options{Clock: clock, Timeout: never})
		for i := range 10 {
			require.NoError(t, l.Add(2*i, OfThree, Ignore))
			require.NoError(t, l.Add(2*i+1, OfThree, Ignore, Timeout(never)))
			clock.Advance(24 * 365 * time.Hour)
			require.Zero(t, l.Sweep(), "%v is over after %d years", never, i+1)
		}
		for p := range l.All() {
			require.True(t, p.Deadline.After(p.Since.AddDate(200, 0, 0)), "%v", p.Deadline)
			require.True(t, never != Forever || p.Deadline.Equal(p.Since.Add(Forever)), "%v: since plus timeout, whenever it was added", p.Deadline)
		}
		require.NoError(t, l.Close())
		<-l.Done()
		Audit(t, l)
	}
}

func TestClock_EntriesForEverKeepNoTimer(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(math.MaxInt64)))
	require.Zero(t, clock.Armed())
	require.NoError(t, l.Close())
}

func TestClock_NoTimeLeftIsRefused(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	for _, d := range []time.Duration{0, -1, math.MinInt64} {
		require.ErrorIs(t, l.Add(1, OfThree, Ignore, Timeout(d)), ErrTimeout)
	}
	require.Zero(t, l.Len())
}

func TestClock_ThatStepsBackStandsStill(t *testing.T) {
	for _, c := range []struct{ manual, used bool }{{true, true}, {false, true}, {true, false}, {false, false}} {
		var outs Outcomes[int]
		clock := NewHandClock()
		l := New[int](Options{Clock: clock, ManualSweep: c.manual})
		sweep := func() int {
			if c.manual {
				l.Sweep()
			}
			return len(outs.Take())
		}
		if c.used { // the list has read the clock since it was made
			require.NoError(t, l.Add(1, OfThree, outs.Note))
		}
		clock.Skew.Store(int64(-1000 * time.Second))
		require.Zero(t, sweep())
		if !c.used {
			require.NoError(t, l.Add(1, OfThree, outs.Note))
		}
		require.NoError(t, l.Add(2, OfThree, outs.Note))
		p, _ := l.Get(2)
		require.True(t, p.Since.Equal(FakeStart), "time has not gone back")

		clock.Advance(1000 * time.Second)
		require.Zero(t, sweep(), "it has caught up: not a second has gone by")
		clock.Advance(10*time.Second - 1)
		require.Zero(t, sweep())
		clock.Advance(1)
		require.Equal(t, 2, sweep())
		require.Zero(t, clock.Armed())
		Audit(t, l)
	}
}

func TestClock_ThatStepsForwardAndBackStandsStillInBetween(t *testing.T) {
	var outs Outcomes[int]
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, ManualSweep: true})
	require.NoError(t, l.Add(1, OfThree, outs.Note, Timeout(time.Minute)))
	require.NoError(t, l.Add(2, OfThree, outs.Note, Timeout(2*time.Hour)))
	clock.Skew.Store(int64(time.Hour))
	require.Equal(t, 1, l.Sweep())
	require.Equal(t, 1, outs.One(t).Key)
	clock.Skew.Store(0)
	require.Zero(t, l.Sweep())
	require.NoError(t, l.Add(3, OfThree, outs.Note, Timeout(time.Minute)))
	clock.Advance(time.Hour)
	require.Zero(t, l.Sweep(), "the clock was there before")
	clock.Advance(time.Minute)
	require.Equal(t, 1, l.Sweep())
	require.Equal(t, 3, outs.One(t).Key)
}

func TestClock_ThatGoesBackDoesNotMakeTheSweeperSpin(t *testing.T) {
	for _, rest := range []time.Duration{time.Second, time.Millisecond, time.Microsecond, 1} {
		clock := NewHandClock()
		l := New[int](Options{Clock: clock})
		expired := false
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { expired = true }, Timeout(2*time.Second)))
		clock.Advance(2*time.Second - rest)
		require.NoError(t, l.Add(2, Majority(1), Ignore)) // a reading just before the deadline
		clock.Skew.Store(-int64(100 * time.Second))
		clock.Advance(50 * time.Second)
		require.Less(t, clock.Fired.Load(), int32(100), "%v before the deadline", rest)
		require.False(t, expired)
		clock.Advance(60 * time.Second)
		require.True(t, expired, "the clock has caught up")
		require.NoError(t, l.Close())
	}
}

func TestClock_TimerThatFiresEarlyIsArmedAgainAndNotInALoop(t *testing.T) {
	var outs Outcomes[int]
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, outs.Note))
	clock.Skew.Store(int64(-5 * time.Second)) // so the timer fires 5 s before the deadline
	clock.Advance(10 * time.Second)
	require.Empty(t, outs.Take())
	clock.Advance(time.Hour)
	outs.One(t)
	require.LessOrEqual(t, clock.Fired.Load(), int32(4))
}

func TestClock_MaySetOutFromZeroAfterTheListIsMade(t *testing.T) {
	clock := &HandClock{FakeClock: NewFakeClock(time.Time{})}
	l := New[int](Options{Clock: clock, Timeout: time.Second, ManualSweep: true})
	clock.Advance(1 << 62) // 146 years at a time: further than nanoseconds reach
	clock.Advance(1 << 62)
	clock.Advance(1 << 62)
	added := clock.Now()
	require.NoError(t, l.Add(1, Majority(1), Ignore))
	parked, _ := l.Get(1)
	require.Equal(t, added, parked.Since)
	require.Equal(t, added.Add(time.Second), parked.Deadline)
	clock.Advance(time.Second - 1)
	require.Zero(t, l.Sweep())
	clock.Advance(1)
	require.Equal(t, 1, l.Sweep())
}

func TestClock_ThatAlwaysMovesIsNotArmedForEver(t *testing.T) {
	clock := NewHandClock()
	clock.Restless()
	l := New[int](Options{Clock: clock})
	clock.Readings.Store(0)
	require.NoError(t, l.Add(1, Majority(1), Ignore))
	require.LessOrEqual(t, clock.Readings.Load(), int32(10))
	clock.Readings.Store(0)
	l.Sweep()
	require.EqualValues(t, 1, clock.Readings.Load(), "a sweep reads the clock once")
	require.NoError(t, l.Close())
}

func TestClock_ThatNeverStandsStillExpiresWhatIsDue(t *testing.T) {
	var outs Outcomes[int]
	clock := NewHandClock()
	clock.Restless()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, outs.Note, Timeout(time.Second)))
	require.NoError(t, l.Add(2, OfThree, outs.Note, Timeout(time.Millisecond)))
	clock.Skew.Store(int64(time.Millisecond))
	clock.Fire()
	require.Equal(t, 2, outs.One(t).Key)
	require.Equal(t, 1, l.Len())
	require.NoError(t, l.Close())
	outs.One(t)
}

func TestDone_WaitsForTheTimerThatHasFired(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, OfThree, Ignore))
	clock.Begin()
	require.NoError(t, l.Close())
	require.False(t, IsClosed(l.Done()))
	clock.Finish()
	require.True(t, IsClosed(l.Done()))
}

func TestDone_MeansThatTheListCallsNothingMore(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, Majority(1), Ignore, Timeout(time.Second)))
	require.NoError(t, l.Close())
	<-l.Done()
	clock.Advance(time.Hour)
	require.Zero(t, clock.Fired.Load())
	require.Zero(t, clock.Armed())
}

// A clock may look at the list that reads it: no shard is locked then. Else the order of locks would be broken.
func TestClock_IsReadWhileNoShardIsLocked(t *testing.T) {
	clock := NewHandClock()
	var l *WaitingList[int]
	clock.Bend = func(now time.Time) time.Time {
		if l != nil {
			l.Len()
		}
		return now
	}
	l = New[int](Options{Clock: clock, Shards: 1, OnEnd: func(Ended) {}})
	var s Session
	reminded := 0
	again := func(Tally) time.Duration { reminded++; return 1 }
	require.NoError(t, l.Add(1, OfThree, Ignore, Remind(time.Second, again)))
	require.NoError(t, l.Join(1, Ignore))
	require.True(t, l.Extend(1, time.Hour))
	require.NoError(t, l.Add(0, OfThree, Ignore))
	require.True(t, l.Extend(0, time.Second/2), "this arms the timer")
	require.True(t, l.Complete(0, nil))
	clock.Advance(time.Second + 1)
	require.Equal(t, 2, reminded)

	// The first waiter, which only its ctx bounds, leaves another behind, who needs a deadline.
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	out, _ := l.Wait(ctx, 2, OfThree, func() error {
		defer s.End(nil)
		return l.Join(2, Ignore)
	}, InSession(&s))
	require.Equal(t, EndSession, out.End)
	require.Equal(t, 3, l.FailAll(nil))
	require.NoError(t, l.Close())
}
