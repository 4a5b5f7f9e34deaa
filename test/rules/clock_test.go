package rules

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestClock_MayJumpCenturiesBetweenNewAndTheFirstAdd(t *testing.T) {
	clock := &kit.HookedClock{FakeClock: NewFakeClock(time.Time{})}
	l := New[int](Options{Clock: clock, Timeout: time.Second, ManualSweep: true})
	// Three steps of 146 years add up to more than a time.Duration can hold.
	clock.Advance(1 << 62)
	clock.Advance(1 << 62)
	clock.Advance(1 << 62)
	added := clock.Now()
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore))
	parked, _ := l.Get(1)
	require.Equal(t, added, parked.Since)
	require.Equal(t, added.Add(time.Second), parked.Deadline)
	clock.Advance(time.Second - 1)
	require.Zero(t, l.Sweep())
	clock.Advance(1)
	require.Equal(t, 1, l.Sweep())
}

// This clock's Now calls Len, which would deadlock if the list's only shard were locked.
func TestClock_NowIsCalledWithNoShardLocked(t *testing.T) {
	clock := kit.NewHookedClock()
	var l *WaitingList[int]
	clock.OnNow = func(now time.Time) time.Time {
		if l != nil {
			l.Len()
		}
		return now
	}
	l = New[int](Options{Clock: clock, Shards: 1, OnEnd: func(Ended) {}})
	var s Session
	reminded := 0
	again := func(Tally) time.Duration { reminded++; return 1 }
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Remind(time.Second, again)))
	require.NoError(t, l.Join(1, kit.Ignore))
	require.True(t, l.Extend(1, time.Hour))
	require.NoError(t, l.Add(0, kit.MajorityOf3, kit.Ignore))
	require.True(t, l.Extend(0, time.Second/2)) // the earlier deadline resets the timer
	require.True(t, l.Complete(0, nil))
	clock.Advance(time.Second + 1)
	require.Equal(t, 2, reminded)

	// The entry takes its deadline from ctx. When the Wait leaves, the list calls Now to set a new
	// deadline for the joined request.
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	out, _ := l.Wait(ctx, 2, kit.MajorityOf3, func() error {
		defer s.End(nil)
		return l.Join(2, kit.Ignore)
	}, InSession(&s))
	require.Equal(t, EndSession, out.End)
	require.Equal(t, 3, l.FailAll(nil))
	require.NoError(t, l.Close())
}

func TestClock_ThatTicksOnEveryNowIsReadABoundedNumberOfTimes(t *testing.T) {
	clock := kit.NewHookedClock()
	clock.TickOnEveryNow()
	l := New[int](Options{Clock: clock})
	clock.NowCalls.Store(0)
	require.NoError(t, l.Add(1, Majority(1), kit.Ignore))
	require.LessOrEqual(t, clock.NowCalls.Load(), int32(10))
	clock.NowCalls.Store(0)
	l.Sweep()
	require.EqualValues(t, 1, clock.NowCalls.Load(), "a sweep must call Now once")
	require.NoError(t, l.Close())
}

func TestClock_ThatTicksOnEveryNowExpiresOnlyDueRequests(t *testing.T) {
	var outs kit.Recorder[int]
	clock := kit.NewHookedClock()
	clock.TickOnEveryNow()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, Timeout(time.Second)))
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(time.Millisecond)))
	clock.Skew.Store(int64(time.Millisecond))
	clock.FireTimer()
	require.Equal(t, 2, outs.TakeOne(t).Key)
	require.Equal(t, 1, l.Len())
	require.NoError(t, l.Close())
	outs.TakeOne(t)
}

// Setting the system's time changes the wall clock reading of a time.Time, but not its monotonic
// reading. The list must use the monotonic reading.
func TestClock_WallClockJumpDoesNotAffectTimeouts(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for _, step := range []int64{-1000, 3600, -40_000_000, 40_000_000} {
			base, clock := time.Now(), kit.NewHookedClock()
			var seconds int64 // the offset of the wall clock
			clock.OnNow = func(now time.Time) time.Time {
				now = base.Add(now.Sub(kit.StartTime))
				// A time.Time stores the wall clock's seconds in its first word, from bit 30 up.
				*(*uint64)(unsafe.Pointer(&now)) += uint64(seconds) << 30
				return now
			}
			f := build(Options{Clock: clock, Timeout: 10 * time.Second})
			var outs kit.Recorder[int]
			before := clock.Now()
			require.NoError(t, f.add(11, outs.Record))
			seconds = step
			require.EqualValues(t, step, clock.Now().Round(0).Sub(before.Round(0))/time.Second, "the test must move the wall clock")
			require.Zero(t, clock.Now().Sub(before), "the test must not move the monotonic clock")
			require.NoError(t, f.add(12, outs.Record, Timeout(5*time.Second)))
			for _, key := range []int{12, 11} {
				require.Zero(t, f.Sweep())
				clock.Advance(5*time.Second - 1)
				require.Zero(t, f.Sweep())
				require.Empty(t, outs.Keys())
				clock.Advance(1)
				require.Equal(t, key, outs.TakeOne(t).Key)
				seconds = -step
			}
		}
	})
}

func TestClock_BackwardJumpStopsTimeUntilTheClockCatchesUp(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for _, c := range []struct {
			manual      bool
			addBefore   bool // a request is added before the backward jump
			jumpForward bool // the clock catches up by a forward jump
		}{{}, {addBefore: true}, {manual: true}, {manual: true, addBefore: true}, {manual: true, addBefore: true, jumpForward: true}} {
			var outs kit.Recorder[int]
			f := build(Options{Timeout: 10 * time.Second, ManualSweep: c.manual})
			sweep := func() int {
				if c.manual {
					n := f.Sweep()
					require.Len(t, outs.Keys(), n)
				}
				return len(outs.Take())
			}
			if c.addBefore {
				require.NoError(t, f.add(11, outs.Record))
			}
			f.clock.Skew.Store(int64(-1000 * time.Second))
			require.Zero(t, sweep())
			if !c.addBefore {
				require.NoError(t, f.add(11, outs.Record))
			}
			require.NoError(t, f.add(12, outs.Record))
			for p := range f.All() {
				require.True(t, p.Since.Equal(kit.StartTime), "Since moved backward to %v", p.Since)
			}
			if l, ok := f.eitherList.(keyedList); ok {
				p, _ := l.Get(12)
				require.True(t, p.Since.Equal(kit.StartTime), "Since moved backward to %v", p.Since)
			}

			if c.jumpForward {
				f.clock.Skew.Store(0)
			} else {
				f.clock.Advance(1000 * time.Second)
				require.Zero(t, sweep(), "no request may expire while the clock catches up")
			}
			f.clock.Advance(10*time.Second - 1)
			require.Zero(t, sweep())
			f.clock.Advance(1)
			require.Equal(t, 2, sweep())
			require.Zero(t, f.clock.Armed())
			require.Equal(t, c.manual, f.clock.TimersSet.Load() == 0)
			f.checkIdle(t)
		}
	})
}

func TestClock_JumpForwardAndBackStopsTimeAtTheHighestReading(t *testing.T) {
	var outs kit.Recorder[int]
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock, ManualSweep: true})
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record, Timeout(time.Minute)))
	require.NoError(t, l.Add(2, kit.MajorityOf3, outs.Record, Timeout(2*time.Hour)))
	clock.Skew.Store(int64(time.Hour))
	require.Equal(t, 1, l.Sweep())
	require.Equal(t, 1, outs.TakeOne(t).Key)
	clock.Skew.Store(0)
	require.Zero(t, l.Sweep())
	require.NoError(t, l.Add(3, kit.MajorityOf3, outs.Record, Timeout(time.Minute)))
	clock.Advance(time.Hour)
	require.Zero(t, l.Sweep(), "no request may expire while the clock catches up")
	clock.Advance(time.Minute)
	require.Equal(t, 1, l.Sweep())
	require.Equal(t, 3, outs.TakeOne(t).Key)
}

func TestClock_BackwardJumpDoesNotMakeTheTimerSpin(t *testing.T) {
	for _, remaining := range []time.Duration{time.Second, time.Millisecond, time.Microsecond, 1} {
		clock := kit.NewHookedClock()
		l := New[int](Options{Clock: clock})
		expired := false
		require.NoError(t, l.Add(1, Majority(1), func(Outcome[int]) { expired = true }, Timeout(2*time.Second)))
		clock.Advance(2*time.Second - remaining)
		// This Add makes the list read the clock just before the deadline of request 1.
		require.NoError(t, l.Add(2, Majority(1), kit.Ignore))
		clock.Skew.Store(-int64(100 * time.Second))
		clock.Advance(50 * time.Second)
		require.Less(t, clock.TimersFired.Load(), int32(100), "the timer fired too often after a jump %v before the deadline", remaining)
		require.False(t, expired)
		clock.Advance(60 * time.Second)
		require.True(t, expired, "the request must expire once the clock has caught up")
		require.NoError(t, l.Close())
	}
}

func TestClock_EarlyTimerIsRearmedWithoutSpinning(t *testing.T) {
	var outs kit.Recorder[int]
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record))
	clock.Skew.Store(int64(-5 * time.Second)) // so the timer fires 5 s before the deadline
	clock.Advance(10 * time.Second)
	require.Empty(t, outs.Take())
	clock.Advance(time.Hour)
	outs.TakeOne(t)
	require.LessOrEqual(t, clock.TimersFired.Load(), int32(4))
}

// The first Add fixes the origin from which the list measures time. Two goroutines that race to
// make that Add must agree on the origin.
func TestClock_ConcurrentFirstAddsGetConsistentTimestamps(t *testing.T) {
	var list *WaitingList[int]
	add := func(key int) func() {
		return func() { _ = list.Add(key, kit.MajorityOf3, kit.Ignore[int], Timeout(time.Hour)) }
	}
	first, second := alignRacers(add(1), add(2))
	kit.Race(kit.Rounds(40_000), func() {
		clock := kit.NewHookedClock()
		ahead := new(atomic.Int64) // each call of Now advances the time by a second
		clock.OnNow = func(now time.Time) time.Time { return now.Add(time.Duration(ahead.Add(1)) * time.Second) }
		list = New[int](Options{ManualSweep: true, Clock: clock, Shards: quick.FullOrShort(128, 8)})
	}, func() {
		one, _ := list.Get(1)
		two, _ := list.Get(2)
		// New reads 1 s, and the Adds read 2 s and 3 s. The list's time never goes backward, so
		// both entries get 3 s if the list records that reading first.
		early, late := one.Since.Sub(kit.StartTime), two.Since.Sub(kit.StartTime)
		if late < early {
			early, late = late, early
		}
		require.Contains(t, []time.Duration{2 * time.Second, 3 * time.Second}, early)
		require.Equal(t, 3*time.Second, late)
		require.Equal(t, one.Since.Add(time.Hour), one.Deadline)
	}, first, second)
}

func TestClock_SinceNeverDecreasesUnderConcurrentAddsAndBackwardJumps(t *testing.T) {
	clock := kit.NewHookedClock()
	var readings atomic.Int64
	clock.OnNow = func(now time.Time) time.Time {
		n := readings.Add(1)
		// The time falls by a nanosecond for seven readings in a row, and then jumps ahead.
		return now.Add(time.Duration(n - 2*(n%8)))
	}
	list := New[int](Options{ManualSweep: true, Clock: clock})
	var readers sync.WaitGroup
	for key := range 2 {
		readers.Go(func() {
			var last time.Time
			for range kit.Rounds(2_000_000) {
				_ = list.Add(key, kit.MajorityOf3, kit.Ignore[int])
				p, _ := list.Get(key)
				list.Fail(key, nil)
				if p.Since.Before(last) {
					t.Errorf("Since moved backward to %v from %v", p.Since, last)
					return
				}
				last = p.Since
			}
		})
	}
	readers.Wait()
	kit.CheckCounters(t, list)
}
