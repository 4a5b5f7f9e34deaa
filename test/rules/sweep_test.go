package rules

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSweep_OverdueRequestCanSucceedUntilItIsSwept(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{ManualSweep: true, Timeout: time.Second})
		var outs kit.Recorder[int]
		for key := 11; key <= 13; key++ {
			require.NoError(t, f.add(key, outs.Record))
		}
		f.clock.Advance(time.Hour)
		require.Zero(t, f.clock.Armed())
		readings := f.clock.NowCalls.Load()
		require.Equal(t, 2, f.reachUpTo(12))
		require.Equal(t, readings, f.clock.NowCalls.Load(), "AckBatch and Advance must not read the clock")
		require.Equal(t, 1, f.Sweep())
		require.Equal(t, []End{EndReached, EndReached, EndTimedOut}, endsOf(outs.Take()))
		require.Zero(t, f.Sweep())
	})
}

func TestSweep_ReadsTheClockOnceAndRemovesAllDueRequestsBeforeAnyCallback(t *testing.T) {
	n := quick.FullOrShort(300, 30)
	clock := kit.NewHookedClock()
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
	before := clock.NowCalls.Load()
	require.Equal(t, n, l.Sweep())
	require.Equal(t, before+1, clock.NowCalls.Load())
	require.Len(t, called, n)
	require.Zero(t, l.Sweep())
}

func TestSweepInterval_BoundsTheNumberOfSweepsAndTheDelayOfTimeouts(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, SweepInterval: time.Second})
	maxDelay := time.Duration(0)
	for i := range 1000 {
		timeout := 10*time.Second + time.Duration(i)*10*time.Millisecond // from 10 s to 20 s
		require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) {
			delay := clock.Now().Sub(kit.StartTime) - timeout
			require.GreaterOrEqual(t, delay, time.Duration(0))
			maxDelay = max(maxDelay, delay)
		}, Timeout(timeout)))
	}
	clock.Advance(time.Hour)
	require.Zero(t, l.Len())
	require.LessOrEqual(t, maxDelay, time.Second)
	require.LessOrEqual(t, clock.TimersFired.Load(), int32(12))

	// The last sweep was more than an interval ago, so the next timeout is not delayed.
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.Zero(t, l.Len())
}

func TestSweepInterval_RequestDueWithinTheIntervalExpiresAtItsEnd(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, SweepInterval: time.Second})
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Second - 1)
	require.Equal(t, 1, l.Len())
	clock.Advance(1)
	require.Zero(t, l.Len())
}

func TestSweepInterval_DefaultsToOneMillisecondOnTheSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		var mu sync.Mutex
		sweeps := map[time.Time]int{}
		for i := range 1000 {
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) {
				mu.Lock()
				defer mu.Unlock()
				sweeps[time.Now()]++
			}, Timeout(time.Second+time.Duration(i)*10*time.Microsecond))) // spans 10 ms
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Zero(t, l.Len())
		require.LessOrEqual(t, len(sweeps), 12)
		require.NoError(t, l.Close())
	})
}

// Two deadlines are a nanosecond apart. The second request must expire exactly one SweepInterval
// after the first.
func TestSweepInterval_IsTheMinimumTimeBetweenSweepsOnTheSystemClock(t *testing.T) {
	for _, clock := range []Clock{nil, SystemClock()} {
		for interval, want := range map[time.Duration]time.Duration{0: time.Millisecond, time.Second: time.Second} {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{Clock: clock, SweepInterval: interval})
				start, ended := time.Now(), make(chan time.Duration, 2)
				for key := range 2 {
					require.NoError(t, l.Add(key, All(1), func(Outcome[int]) { ended <- time.Since(start) }, Timeout(time.Minute/2+time.Duration(key))))
				}
				p, _ := l.Get(1)
				require.True(t, p.Since.Equal(start))
				require.Equal(t, time.Minute/2, <-ended)
				require.Equal(t, time.Minute/2+want, <-ended)
				require.NoError(t, l.Close())
			})
		}
	}
}

func TestSweepInterval_IsAtMostAMinuteOnTheSystemClock(t *testing.T) {
	for _, interval := range []time.Duration{time.Hour, Forever} {
		synctest.Test(t, func(t *testing.T) {
			l := New[int](Options{SweepInterval: interval})
			for range 3 {
				require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Second)))
				time.Sleep(time.Minute + time.Second)
				require.Zero(t, l.Len())
			}
			require.NoError(t, l.Close())
		})
	}
}

func TestSweep_ConcurrentCallsExpireEachRequestOnce(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, ManualSweep: true})
	var called, expired atomic.Int32
	sweep := func() { expired.Add(int32(l.Sweep())) }
	n := int32(0)
	kit.Race(kit.Rounds(5_000), func() {
		for i := range 10 {
			n++
			require.NoError(t, l.Add(i, kit.MajorityOf3, func(Outcome[int]) { called.Add(1) }, Timeout(time.Second)))
		}
		clock.Advance(time.Second)
	}, func() {
		require.Equal(t, n, called.Load())
		require.Equal(t, n, expired.Load())
	}, sweep, sweep, sweep)
}
