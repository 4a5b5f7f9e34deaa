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

func TestTimer_IsRearmedOnlyForAnEarlierDeadline(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	for i := range 1000 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour+time.Duration(i))))
		require.NoError(t, l.Add(-1, kit.MajorityOf3, kit.Ignore))
		require.NoError(t, l.Add(-2, kit.MajorityOf3, kit.Ignore))
		l.Complete(-1, nil)
		l.Complete(-2, nil)
	}
	require.LessOrEqual(t, clock.TimersSet.Load(), int32(2), "only the first timeout of an hour and the first of 10 s may arm the timer")
	require.Equal(t, 1, clock.Armed())

	// An Add that does not arm the timer reads the clock once. The other calls here do not read it.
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

// If Add armed the timer first, the timer could fire before the request was parked. That sweep
// would find nothing, and the request would be left without a timer.
func TestTimer_IsArmedAfterTheRequestIsParked(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		clock := kit.NewHookedClock()
		var f *fixture
		var parked []int // the list's Len at each call of Now
		clock.OnNow = func(now time.Time) time.Time {
			if f != nil {
				parked = append(parked, f.Len())
			}
			return now
		}
		f = build(Options{Clock: clock})
		require.NoError(t, f.add(11, kit.Ignore))
		require.Greater(t, len(parked), 1)
		require.Equal(t, 0, parked[0], "Add must read the clock for the deadline before it parks the request")
		for _, n := range parked[1:] {
			require.Equal(t, 1, n, "the timer was armed before the request was parked")
		}
	})
}

func TestTimer_FiresAtMostOnceAfterTheListBecomesEmpty(t *testing.T) {
	clock := kit.NewHookedClock()
	l := New[int](Options{Clock: clock})
	require.Zero(t, clock.Armed(), "a new list must not arm a timer")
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

func TestSweep_LeavesTheTimerArmed(t *testing.T) {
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

// Sweep settles the entry for which the timer was armed, so the timer then fires with nothing due.
// The next entry must still settle on time, a nanosecond later.
func TestSweep_DoesNotDelayTheTimersNextDeadline(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l, settled := New[int](Options{Clock: clock}), 0
	onSettled := func(Tally) { settled++ }
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, OnSettled(time.Millisecond, onSettled)))
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, Timeout(time.Millisecond)))
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(2, kit.MajorityOf3, kit.Ignore, OnSettled(1, onSettled)))
	l.FailAll(nil)
	l.Sweep()
	require.Equal(t, 1, settled)
	clock.Advance(1)
	require.Equal(t, 2, settled)
}

// The list backs off from a faulty timer that keeps firing early. Here the timer fires 60 times in
// quick succession for other entries, which must not trigger that backoff.
func TestTimer_FrequentFiringsDoNotDelayAnotherTimeout(t *testing.T) {
	const rounds = 60
	for name, round := range map[string]func(f *kit.KeyedFixture, key string){
		"a request completes before the timer fires": func(f *kit.KeyedFixture, key string) {
			require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(1)))
			require.True(t, f.Complete(key, nil))
			f.Clock.Advance(1)
		},
		"an Add times out": func(f *kit.KeyedFixture, key string) {
			require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore))
			require.True(t, f.Extend(key, 0))
			f.Clock.Advance(0)
		},
		"a Wait times out": func(f *kit.KeyedFixture, key string) {
			wait := startWait(f, t.Context(), key, kit.MajorityOf3, nil)
			require.True(t, f.Extend(key, 0))
			f.Clock.Advance(0)
			<-wait.returned
		},
		"an entry settles": func(f *kit.KeyedFixture, key string) {
			require.True(t, f.Fail("settles "+key, nil))
			f.Clock.Advance(0)
		},
	} {
		f := kit.NewKeyedFixture(Options{})
		for i := range rounds {
			require.NoError(t, f.Add(fmt.Sprint("settles ", i), kit.MajorityOf3, kit.Ignore, OnSettled(1, func(Tally) {}), Timeout(Forever)))
		}
		f.Clock.Advance(1)
		ended := time.Duration(0)
		require.NoError(t, f.Add("k", kit.MajorityOf3, func(Outcome[string]) { ended = f.Clock.Now().Sub(kit.StartTime) }, Timeout(time.Millisecond)))
		for i := range rounds {
			round(f, fmt.Sprint(i))
		}
		f.Clock.Advance(time.Hour)
		require.Equal(t, time.Millisecond+1, ended, name)
	}
}

// An entry that ends after its OnSettled duration has passed arms the timer to fire immediately.
// Here all members respond first, which settles the entry. The timer thus fires 60 times at the
// same instant, with nothing due.
func TestTimer_FiringsWithNothingDueDoNotDelayAnotherTimeout(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock})
	ended := time.Time{}
	for key := range 60 {
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(Outcome[int]) {}, OnSettled(time.Nanosecond, func(Tally) {})))
	}
	clock.Advance(time.Millisecond)
	require.NoError(t, l.Add(-1, kit.MajorityOf3, func(Outcome[int]) { ended = clock.Now() }, Timeout(10*time.Millisecond)))
	for key := range 60 {
		l.Complete(key, nil) // arms the timer to settle the entry
		for peer := range PeerID(3) {
			l.Ack(key, peer+1)
		}
		clock.Advance(0)
	}
	clock.Advance(time.Second)
	require.Equal(t, kit.StartTime.Add(11*time.Millisecond), ended)
	require.NoError(t, l.Close())
}

// The timer expires twice before its function runs for the first time. After both calls of that
// function, the timer must be armed for the remaining request.
func TestTimer_TwoPendingFiringsDoNotDelayTheNextDeadline(t *testing.T) {
	clock := kit.NewHookedClock()
	armed, due := false, time.Duration(0)
	// The hook only records the timer's state. The test fires the timer itself.
	clock.OnTimerCall = func(call kit.TimerCall, d time.Duration, _ func(time.Duration) bool) bool {
		wasArmed := armed
		armed, due = call != kit.TimerStop, clock.FakeClock.Now().Sub(kit.StartTime)+d
		return wasArmed
	}
	staleBy := time.Duration(0) // subtracted from the next result of Now
	clock.OnNow = func(now time.Time) time.Time {
		defer func() { staleBy = 0 }()
		return now.Add(-staleBy)
	}
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(3, External(), kit.Ignore, Timeout(510*time.Millisecond)))
	require.NoError(t, l.Add(1, External(), kit.Ignore, Timeout(10*time.Millisecond)))
	clock.Advance(10 * time.Millisecond)
	armed = false                  // the timer has expired, but its function has not run yet
	staleBy = 6 * time.Millisecond // as if the next Add read the clock at 4 ms, and then stalled
	require.NoError(t, l.Add(2, External(), kit.Ignore, Timeout(5*time.Millisecond)))
	armed = false
	clock.RunTimerFunc()
	clock.RunTimerFunc()
	require.Equal(t, 1, l.Len())
	require.True(t, armed)
	require.Equal(t, 510*time.Millisecond, due)
}

func TestTimer_IsOnTimeIfTheClockAdvancesWhileItIsBeingArmed(t *testing.T) {
	for _, c := range []struct {
		timeout  time.Duration
		advances int // how often the clock advances during Add; the list corrects for up to 7
	}{{time.Minute, 7}, {1, 1}} {
		clock := kit.NewHookedClock()
		readingsToSkip, advances := 0, 0
		clock.OnNow = func(now time.Time) time.Time {
			if readingsToSkip > 0 {
				readingsToSkip--
			} else if advances > 0 { // as if another goroutine advanced the clock just after Now
				advances--
				clock.FakeClock.Advance(time.Second)
			}
			return now
		}
		l := New[int](Options{Clock: clock, Timeout: c.timeout})
		var outs kit.Recorder[int]
		readingsToSkip, advances = 1, c.advances // Add's first reading sets the deadline
		require.NoError(t, l.Add(1, External(), outs.Record))
		require.Zero(t, advances)
		next, armed := clock.Next()
		require.True(t, armed)
		require.Equal(t, max(0, c.timeout-clock.FakeClock.Now().Sub(kit.StartTime)), next)
		clock.Advance(next)
		require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
	}
}

func TestTimer_RequestAddedWhileTheClockAdvancesStillExpires(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock})
	var called, key int32
	kit.Race(kit.Rounds(100_000), func() { key++ }, func() {
		clock.Advance(time.Millisecond)
		require.Zero(t, l.Len(), "the request is still parked after its deadline")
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

// A sweep expires eight requests while another is added. The Add may come after the sweep has
// scanned the list, and before the sweep rearms the timer. The timer must cover the new deadline.
func TestTimer_RequestAddedDuringASweepStillExpires(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var expired atomic.Int32
		done := func(Outcome[int]) { expired.Add(1) }
		var err error
		first, second := alignRacers(
			func() { err = f.add(100, done, Timeout(time.Millisecond)) }, func() { f.clock.Advance(time.Millisecond) })
		kit.Race(kit.Rounds(40_000), func() {
			expired.Store(0)
			for key := range 8 {
				require.NoError(t, f.add(11+key, done, Timeout(time.Millisecond)))
			}
		}, func() {
			require.NoError(t, err)
			f.clock.Advance(time.Millisecond)
			require.EqualValues(t, 9, expired.Load(), "a request did not expire at its deadline")
			require.Zero(t, f.clock.Armed())
		}, first, second)
		f.checkIdle(t)
	})
}

// Both Adds need to arm the timer. The later deadline must not overwrite the earlier one.
func TestTimer_ConcurrentAddsArmItForTheEarlierDeadline(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		f := build(Options{Shards: quick.FullOrShort(128, 8)})
		var errs [2]error
		var earlierExpired atomic.Int32
		first, second := alignRacers(
			func() {
				errs[0] = f.add(11, func(Outcome[int]) { earlierExpired.Add(1) }, Timeout(time.Millisecond))
			},
			func() { errs[1] = f.add(12, kit.Ignore[int], Timeout(time.Second)) })
		kit.Race(kit.Rounds(40_000), func() { earlierExpired.Store(0) }, func() {
			require.Equal(t, [2]error{}, errs)
			f.clock.Advance(time.Millisecond)
			require.EqualValues(t, 1, earlierExpired.Load(), "the request with the earlier deadline did not expire on time")
			f.clock.Advance(time.Second)
			require.Zero(t, f.clock.Armed())
		}, first, second)
		f.checkIdle(t)
	})
}

// Under -race, this test also detects any state that the two sweeps share without a lock.
func TestTimer_RequestExpiresOnTimeAfterConcurrentEarlyFirings(t *testing.T) {
	clock := kit.NewHookedClock()
	list := New[int](Options{Clock: clock, Shards: 1})
	require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour)))
	first, second := alignRacers(clock.RunTimerFunc, clock.RunTimerFunc)
	kit.Race(kit.Rounds(10_000), func() {}, func() { require.Equal(t, 1, list.Len()) }, first, second)
	clock.Advance(time.Hour)
	require.Zero(t, list.Len())
}
