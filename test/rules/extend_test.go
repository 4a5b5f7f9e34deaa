package rules

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestExtend_MovesTheDeadlineEarlierOrLater(t *testing.T) {
	for _, timeout := range []time.Duration{1, time.Second, 9 * time.Second, 10 * time.Second, time.Hour, 1000 * time.Hour} {
		for _, options := range [][]AddOption{nil, {Note("note")}, {Timeout(time.Minute)}, {Timeout(Forever)}} {
			var events eventLog
			f := kit.NewKeyedFixture(Options{})
			require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k"), options...))
			f.Clock.Advance(3 * time.Second)
			require.True(t, f.Extend("k", timeout))
			p, _ := f.Get("k")
			require.Equal(t, f.Clock.Now().Add(timeout), p.Deadline)
			f.Clock.Advance(timeout - 1)
			require.Empty(t, events.take())
			f.Clock.Advance(1)
			require.Equal(t, []string{"k: timed out"}, events.take())
			require.False(t, f.Extend("k", timeout))
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

func TestExtend_ForeverNeverExpiresAndNonPositiveExpiresAtTheNextSweep(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.False(t, f.Extend("k", time.Second), "Extend must return false for an unknown key")
	require.Zero(t, f.Clock.Armed())
	for _, past := range []time.Duration{0, -1, math.MinInt64} {
		var events eventLog
		require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k")))
		require.NoError(t, f.Join("k", events.callback("joined")))
		require.True(t, f.Extend("k", Forever))
		p, _ := f.Get("k")
		require.True(t, p.Deadline.After(p.Since.AddDate(100, 0, 0)), "%v", p.Deadline)
		f.Clock.Advance(200 * 24 * time.Hour)
		require.Equal(t, 2, f.Len())
		require.True(t, f.Extend("k", past))
		require.Empty(t, events.take(), "the entry must not expire inside Extend")
		require.Equal(t, 2, f.Len())
		f.Clock.Advance(0) // fires the timer, which Extend has made due immediately
		require.Equal(t, []string{"k: timed out", "joined: timed out"}, events.take())
	}
	kit.CheckCounters(t, f.WaitingList)
}

func TestExtend_ArmsNoTimerUnderManualSweepAndReturnsFalseAfterClose(t *testing.T) {
	f := kit.NewKeyedFixture(Options{ManualSweep: true})
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
	require.True(t, f.Extend("k", time.Second))
	f.Clock.Advance(time.Second)
	require.Zero(t, f.Clock.Armed())
	require.Equal(t, 1, f.Sweep())
	require.NoError(t, f.Close())
	require.False(t, f.Extend("k", time.Second))
}

// The entry is a lease that each heartbeat renews. The lease expires after the heartbeats stop.
func TestExtend_ToALaterDeadlineReadsTheClockOnceAndDoesNotResetTheTimer(t *testing.T) {
	clock := kit.NewHookedClock()
	var outs kit.Recorder[int]
	l := New[int](Options{Clock: clock, Timeout: 3 * time.Second})
	require.NoError(t, l.Add(1, External(), outs.Record))
	for range 100 {
		clock.Advance(2 * time.Second)
		nowCalls, timersSet := clock.NowCalls.Load(), clock.TimersSet.Load()
		require.True(t, l.Extend(1, 3*time.Second))
		require.Equal(t, nowCalls+1, clock.NowCalls.Load())
		require.Equal(t, timersSet, clock.TimersSet.Load(), "Extend must not reset a timer that is due before the new deadline")
	}
	require.Empty(t, outs.Take())
	clock.Advance(3 * time.Second)
	require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
	kit.CheckCounters(t, l)
}

func TestExtend_EachOfManyEntriesExpiresAtItsMostRecentDeadline(t *testing.T) {
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, Shards: 1})
	deadlines := map[int]time.Time{}
	for key := range 300 {
		deadlines[key] = clock.Now().Add(10 * time.Second)
		var opts []AddOption
		if key%3 == 0 {
			opts = append(opts, Note(key))
		}
		require.NoError(t, l.Add(key, kit.MajorityOf3, func(out Outcome[int]) {
			require.Equal(t, EndTimedOut, out.End)
			require.Equal(t, deadlines[key], clock.Now())
			delete(deadlines, key)
		}, opts...))
	}
	for range quick.FullOrShort(3000, 300) {
		key, timeout := random.IntN(300), time.Duration(1+random.IntN(20_000))*time.Millisecond
		if _, parked := deadlines[key]; l.Extend(key, timeout) {
			require.True(t, parked)
			deadlines[key] = clock.Now().Add(timeout)
		} else {
			require.False(t, parked)
		}
		clock.Advance(time.Duration(random.IntN(10_000_000)))
	}
	kit.CheckCounters(t, l)
	clock.Advance(time.Minute)
	require.Empty(t, deadlines)
	require.Zero(t, clock.Armed())
	kit.CheckCounters(t, l)
}

func TestExtend_RacingWithSweepReturnsTrueOnlyIfTheEntrySurvives(t *testing.T) {
	list, clock := newManualSweepList(Options{})
	var extended bool
	var expired int
	var outs kit.Recorder[int]
	first, second := alignRacers(func() { extended = list.Extend(1, time.Hour) }, func() { expired = list.Sweep() })
	kit.Race(kit.Rounds(20_000), func() {
		require.NoError(t, list.Add(1, kit.MajorityOf3, outs.Record, Timeout(1)))
		clock.Advance(1)
	}, func() {
		require.Equal(t, extended, expired == 0, "exactly one call must take effect: Extend returned %v, Sweep returned %d", extended, expired)
		require.Equal(t, 1-expired, list.FailAll(nil))
		require.Len(t, outs.Take(), 1)
	}, first, second)
	kit.CheckCounters(t, list)
}
