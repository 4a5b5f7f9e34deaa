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

func TestExtend_MovesTheDeadlineForwardAndBack(t *testing.T) {
	for _, timeout := range []time.Duration{1, time.Second, 9 * time.Second, 10 * time.Second, time.Hour, 1000 * time.Hour} {
		for _, options := range [][]AddOption{nil, {Note("it has an extra")}, {Timeout(time.Minute)}, {Timeout(Forever)}} {
			var j eventLog
			s := kit.NewKeyedFixture(Options{})
			require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("k"), options...))
			s.Clock.Advance(3 * time.Second)
			require.True(t, s.Extend("k", timeout))
			p, _ := s.Get("k")
			require.Equal(t, s.Clock.Now().Add(timeout), p.Deadline)
			s.Clock.Advance(timeout - 1)
			require.Empty(t, j.take())
			s.Clock.Advance(1)
			require.Equal(t, []string{"k: timed out"}, j.take())
			require.False(t, s.Extend("k", timeout))
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

func TestExtend_ForeverNowAndAgain(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	require.False(t, s.Extend("k", time.Second), "nothing is parked")
	require.Zero(t, s.Clock.Armed())
	for _, past := range []time.Duration{0, -1, math.MinInt64} {
		var j eventLog
		require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("k")))
		require.NoError(t, s.Join("k", j.callback("joined")))
		require.True(t, s.Extend("k", Forever))
		p, _ := s.Get("k")
		require.True(t, p.Deadline.After(p.Since.AddDate(100, 0, 0)), "%v", p.Deadline)
		s.Clock.Advance(200 * 24 * time.Hour)
		require.Equal(t, 2, s.Len())
		require.True(t, s.Extend("k", past))
		require.Empty(t, j.take(), "it does not expire inside the call")
		require.Equal(t, 2, s.Len())
		s.Clock.Advance(0) // the timer was armed for now
		require.Equal(t, []string{"k: timed out", "joined: timed out"}, j.take())
	}
	kit.CheckCounters(t, s.WaitingList)
}

func TestExtend_UnderManualSweepAndAfterPatience(t *testing.T) {
	s := kit.NewKeyedFixture(Options{ManualSweep: true})
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore))
	require.True(t, s.Extend("k", time.Second))
	s.Clock.Advance(time.Second)
	require.Zero(t, s.Clock.Armed())
	require.Equal(t, 1, s.Sweep())
	require.NoError(t, s.Close())
	require.False(t, s.Extend("k", time.Second))
}

// A lease is renewed at each heartbeat. Then they stop coming.
func TestExtend_HeartbeatsReadTheClockOnceAndLeaveTheTimer(t *testing.T) {
	clock := kit.NewHookedClock()
	var outs kit.Recorder[int]
	l := New[int](Options{Clock: clock, Timeout: 3 * time.Second})
	require.NoError(t, l.Add(1, External(), outs.Record))
	for range 100 {
		clock.Advance(2 * time.Second)
		readings, armings := clock.NowCalls.Load(), clock.TimersSet.Load()
		require.True(t, l.Extend(1, 3*time.Second))
		require.Equal(t, readings+1, clock.NowCalls.Load())
		require.Equal(t, armings, clock.TimersSet.Load(), "it is armed for earlier")
	}
	require.Empty(t, outs.Take())
	clock.Advance(3 * time.Second)
	require.Equal(t, EndTimedOut, outs.TakeOne(t).End)
	kit.CheckCounters(t, l)
}

// Many entries of one shard are moved about, and each ends at its last deadline exactly.
func TestExtend_EachEntryAtItsOwnTime(t *testing.T) {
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

func TestExtendBesideASweepIsNeverLost(t *testing.T) {
	list, clock := newManualSweepList(Options{})
	var extended bool
	var expired int
	var outs kit.Recorder[int]
	first, second := alignRacers(func() { extended = list.Extend(1, time.Hour) }, func() { expired = list.Sweep() })
	kit.Race(kit.Rounds(20_000), func() {
		require.NoError(t, list.Add(1, kit.MajorityOf3, outs.Record, Timeout(1)))
		clock.Advance(1)
	}, func() {
		require.Equal(t, extended, expired == 0, "extended: %v, expired: %d", extended, expired)
		require.Equal(t, 1-expired, list.FailAll(nil))
		require.Len(t, outs.Take(), 1)
	}, first, second)
	kit.CheckCounters(t, list)
}
