package rules

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestTimeout_ExpiresExactlyAtTheDeadline(t *testing.T) {
	for _, timeout := range []time.Duration{1, 999, time.Microsecond, time.Millisecond, 10 * time.Second, time.Hour, 24 * 365 * 100 * time.Hour} {
		for _, added := range []time.Duration{0, 1, time.Second, 1<<40 - 1} {
			var outs kit.Recorder[int]
			clock := kit.NewHookedClock()
			l := New[int](Options{Clock: clock})
			clock.Advance(added)
			require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, Timeout(timeout)))
			clock.Advance(timeout - 1)
			require.Empty(t, outs.Take(), "a timeout of %v, added at %v, expired early", timeout, added)
			require.Equal(t, 1, l.Len())

			clock.Advance(1)

			out := outs.TakeOne(t)
			require.Equal(t, EndTimedOut, out.End)
			require.ErrorIs(t, out.Err, ErrTimeout)
			require.LessOrEqual(t, clock.TimersFired.Load(), int32(2), "the timer fired too often")
			require.Zero(t, clock.Armed(), "an empty list must not rearm its timer")
			require.Equal(t, AckUnknown, l.Ack(1, 1))
			require.EqualValues(t, 1, l.Stats().AcksUnknown)
			_, ok := l.Get(1)
			require.False(t, ok)
			kit.CheckCounters(t, l)
		}
	}
}

func TestTimeout_ExpiresOnTimeOnTheSystemClock(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			f := build(Options{Clock: SystemClock()})
			var outs kit.Recorder[int]
			require.NoError(t, f.add(11, outs.Record))
			require.NoError(t, f.add(12, outs.Record, Timeout(100*time.Millisecond)))
			time.Sleep(100*time.Millisecond + 2*time.Millisecond)
			synctest.Wait()
			require.Equal(t, 12, outs.TakeOne(t).Key)
			time.Sleep(10*time.Second - 103*time.Millisecond)
			synctest.Wait()
			require.Empty(t, outs.Keys())
			time.Sleep(3 * time.Millisecond)
			synctest.Wait()
			require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
		})
	})
}

func TestTimeout_ZeroOrNegativeRejectsTheRequest(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	for _, d := range []time.Duration{0, -1, math.MinInt64} {
		require.ErrorIs(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(d)), ErrTimeout)
	}
	require.Zero(t, l.Len())
}

// finiteTimeouts returns the timeouts in ascending order, without those that are close to Forever.
func finiteTimeouts(timeouts []time.Duration) []time.Duration {
	return slices.Sorted(func(yield func(time.Duration) bool) {
		for _, d := range timeouts {
			if d < math.MaxInt64/2 && !yield(d) {
				return
			}
		}
	})
}

func TestTimeout_EachRequestExpiresAtItsOwnDeadline(t *testing.T) {
	orders := [][]time.Duration{
		{10 * time.Second, 100 * time.Millisecond},
		{math.MaxInt64, 10 * time.Second, 1, 100 * time.Millisecond, math.MaxInt64 - 1},
		{1, 2, 3, 4, 5}, {5, 4, 3, 2, 1}, {time.Hour, time.Second, time.Hour, time.Second},
	}
	t.Run("fake clock", func(t *testing.T) {
		for _, timeouts := range orders {
			clock := NewFakeClock(kit.StartTime)
			l := New[int](Options{Clock: clock})
			var ended []time.Duration
			for i, timeout := range timeouts {
				require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) {
					ended = append(ended, clock.Now().Sub(kit.StartTime))
				}, Timeout(timeout)))
			}
			clock.Advance(2 * time.Hour)
			require.Equal(t, finiteTimeouts(timeouts), ended)
			require.NoError(t, l.Close())
		}
	})
	t.Run("system clock", func(t *testing.T) {
		for _, timeouts := range orders {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{})
				start := time.Now()
				var ended kit.Recorder[int]
				for i, timeout := range timeouts {
					require.NoError(t, l.Add(i, kit.MajorityOf3, func(out Outcome[int]) {
						if out.End == EndClosed {
							return
						}
						late := time.Since(start) - timeout
						assert.True(t, late >= 0 && late <= time.Millisecond, "%v was late by %v", timeout, late)
						ended.Record(out)
					}, Timeout(timeout)))
				}
				time.Sleep(2 * time.Hour)
				require.Len(t, ended.Take(), len(finiteTimeouts(timeouts)))
				require.NoError(t, l.Close())
				<-l.Done()
			})
		}
	})
}

func TestTimeout_ShortOneIsNotDelayedByLongerOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		start, ended := time.Now(), time.Duration(0)
		require.NoError(t, l.Add(-1, kit.MajorityOf3, func(Outcome[int]) { ended = time.Since(start) }, Timeout(50*time.Millisecond)))
		for i := range 100 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore, Timeout(10*time.Second)))
			time.Sleep(10 * time.Millisecond)
		}
		synctest.Wait()
		require.Equal(t, 50*time.Millisecond, ended)
		require.Equal(t, 100, l.Len())
		require.NoError(t, l.Close())
		<-l.Done()
	})
}

func TestTimeout_MixedDurationsExpireOnTimeWithOneSweepPerDeadline(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Timeout: 10 * time.Second})
		var log []string
		record := func(out Outcome[int]) {
			log = append(log, fmt.Sprint(out.Key, " ", out.End, " at ", f.clock.Now().Sub(kit.StartTime)))
		}
		require.NoError(t, f.add(11, record))
		for key, timeout := range []time.Duration{100 * time.Millisecond, math.MaxInt64, 1, math.MaxInt64 - 1, 50 * time.Millisecond} {
			require.NoError(t, f.add(20+key, record, Timeout(timeout)))
		}
		for i := range 20 { // requests with later deadlines must not delay the earlier ones
			require.NoError(t, f.add(100+i, kit.Ignore))
			f.clock.Advance(10 * time.Millisecond)
		}
		f.clock.Advance(10*time.Second - 201*time.Millisecond)
		require.Equal(t, []string{"22 timed out at 1ns", "24 timed out at 50ms", "20 timed out at 100ms"}, log)
		f.clock.Advance(time.Millisecond - 1)
		require.Len(t, log, 3, "key 11 expired before its deadline")
		f.clock.Advance(1)
		require.Equal(t, "11 timed out at 10s", log[3])
		f.clock.Advance(100 * 365 * 24 * time.Hour)
		require.Equal(t, 2, f.Len(), "timeouts at or near Forever must not expire")
		require.LessOrEqual(t, f.clock.TimersFired.Load(), int32(25), "the timer may fire once for each deadline, and once more")
		require.Equal(t, 2, f.reachUpTo(1000))
		f.clock.Advance(250 * 365 * 24 * time.Hour)
		require.Zero(t, f.clock.Armed(), "an empty list must not rearm its timer")
		f.checkIdle(t)
	})
}

func TestTimeout_ForeverArmsNoTimer(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(math.MaxInt64)))
	require.Zero(t, clock.Armed())
	require.NoError(t, l.Close())
}

func TestTimeout_NearForeverDoesNotOverflow(t *testing.T) {
	for _, never := range []time.Duration{math.MaxInt64, math.MaxInt64 - 1, math.MaxInt64 - 1e9} {
		clock := kit.NewHookedClock()
		l := New[int](Options{Clock: clock, Timeout: never})
		for i := range 10 {
			require.NoError(t, l.Add(2*i, kit.MajorityOf3, kit.Ignore))
			require.NoError(t, l.Add(2*i+1, kit.MajorityOf3, kit.Ignore, Timeout(never)))
			clock.Advance(24 * 365 * time.Hour)
			require.Zero(t, l.Sweep(), "a timeout of %v expired after %d years", never, i+1)
		}
		for p := range l.All() {
			require.True(t, p.Deadline.After(p.Since.AddDate(200, 0, 0)), "%v", p.Deadline)
			require.True(t, never != Forever || p.Deadline.Equal(p.Since.Add(Forever)), "the deadline %v must be Since plus Forever", p.Deadline)
		}
		require.NoError(t, l.Close())
		<-l.Done()
		kit.CheckCounters(t, l)
	}
}

func TestTimeout_IsExactIfTheClockAdvancesDuringAdd(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var since, at time.Time
		var err error
		first, second := alignRacers(
			func() {
				err = f.add(11, func(out Outcome[int]) { since, at = out.Since, f.clock.Now() }, Timeout(time.Second))
			},
			func() { f.clock.Advance(time.Millisecond) })
		kit.Race(kit.Rounds(40_000), func() {}, func() {
			require.NoError(t, err)
			f.clock.Advance(time.Second)
			require.Equal(t, since.Add(time.Second), at)
		}, first, second)
		f.checkIdle(t)
	})
}
