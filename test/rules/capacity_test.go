package rules

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestCapacity_IsReleasedBeforeTheCallbackRuns(t *testing.T) {
	for _, ending := range kit.Endings {
		f := kit.NewKeyedFixture(Options{Capacity: 1})
		var err error = kit.ErrTest
		f.Park(t, "k", func(Outcome[string]) { err = f.Add("next", kit.MajorityOfOthers, kit.Ignore) })
		require.ErrorIs(t, f.Add("other", kit.MajorityOf3, kit.Ignore), ErrFull)
		ending.Run(f, "k")
		if ending.End == EndClosed {
			require.ErrorIs(t, err, ErrClosed, ending.Name)
		} else {
			require.NoError(t, err, ending.Name)
		}
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestCapacity_IsReleasedForAllEndedRequestsBeforeTheFirstCallbackRuns(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, ending bulkEnding) {
		f := build(Options{Capacity: 50})
		callbacks := 0
		for i := range 50 {
			f.park(t, 11+i, func(Outcome[int]) {
				if callbacks++; callbacks == 1 && ending.end != EndClosed {
					for j := range 50 {
						require.NoError(t, f.add(5000+j, kit.Ignore))
					}
					require.ErrorIs(t, f.add(6000, kit.Ignore), ErrFull)
				}
			})
		}
		require.ErrorIs(t, f.add(6000, kit.Ignore), ErrFull)
		require.ErrorIs(t, f.add(6000, kit.Ignore, Timeout(0)), ErrTimeout)
		require.ErrorIs(t, f.add(6000, nil), ErrNilCallback)
		require.ErrorIs(t, f.add(6000, kit.Ignore, Remind(0, nil)), ErrInvalidOption)
		_, err := f.wait(t.Context(), 6000)
		require.ErrorIs(t, err, ErrFull)
		require.Equal(t, 50, f.Len())
		ending.run(f)
		require.Equal(t, 50, callbacks)
		require.EqualValues(t, 5+min(1, f.Len()), f.Stats().Refused)
		f.checkIdle(t)
	})
}

func TestCapacity_CountsParkedSettlingAndRetainedEntries(t *testing.T) {
	f := kit.NewKeyedFixture(Options{Capacity: 4, Timeout: time.Hour})
	f.Park(t, "parked", kit.Ignore)
	retainSucceeded(t, f, "settling", OnSettled(time.Hour, func(Tally) {}))
	retainSucceeded(t, f, "retained")
	retainAbandoned(t, f, "abandoned")
	requireCapacityInUse(t, f, 1, 1, 2)
	require.ErrorIs(t, f.Add("new", kit.MajorityOf3, kit.Ignore), ErrFull)

	for _, key := range []string{"settling", "retained", "abandoned"} {
		require.NoError(t, f.Join(key, kit.Ignore), "a retry must be able to join the %s entry of a full list", key)
	}
	require.ErrorIs(t, f.Join("abandoned", kit.Ignore), ErrFull, "a second request on the entry needs capacity of its own")
	requireCapacityInUse(t, f, 2, 1, 1)

	f.Clock.Advance(retention)
	require.NoError(t, f.Add("new", kit.MajorityOf3, kit.Ignore))
	require.ErrorIs(t, f.Add("newer", kit.MajorityOf3, kit.Ignore), ErrFull)
}

func TestCapacity_IsExactUnderConcurrency(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for _, c := range []struct {
			capacity, each, rounds int
			manual                 bool
			drain                  func(f *fixture) int
		}{
			{5, 3, kit.Rounds(5_000), true, func(f *fixture) int { return f.FailAll(nil) }},
			{100, 200, 1, false, func(f *fixture) int { return f.reachUpTo(1000) }},
		} {
			f := build(Options{Capacity: c.capacity, ManualSweep: c.manual})
			var key, added atomic.Int64
			racer := func() {
				for range c.each {
					if err := f.add(10+int(key.Add(1)), kit.Ignore); err == nil {
						added.Add(1)
					} else {
						assert.ErrorIs(t, err, ErrFull)
					}
				}
			}
			kit.Race(c.rounds, func() { added.Store(0) }, func() {
				require.EqualValues(t, c.capacity, added.Load(), "the list must accept exactly Capacity requests")
				require.Equal(t, c.capacity, c.drain(f))
			}, racer, racer, racer, racer)
			f.checkIdle(t)
		}
	})
}

func TestCapacity_WithRoomForOneAdmitsOneOfTwoConcurrentAdds(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 1})
	var accepted atomic.Int32
	add := func(key int) func() {
		return func() {
			if list.Add(key, kit.MajorityOf3, kit.Ignore[int]) == nil {
				accepted.Add(1)
			}
		}
	}
	first, second := alignRacers(add(1), add(2))
	kit.Race(kit.Rounds(40_000), func() { accepted.Store(0) }, func() {
		require.EqualValues(t, 1, accepted.Load(), "exactly one Add must succeed")
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}

func TestCapacity_WithRoomForOneAdmitsEitherAJoinOrAConcurrentAdd(t *testing.T) {
	list, _ := newManualSweepList(Options{Capacity: 2})
	var errs [2]error
	first, second := alignRacers(
		func() { errs[0] = list.Join(1, kit.Ignore[int]) },
		func() { errs[1] = list.Add(2, kit.MajorityOf3, kit.Ignore[int]) })
	kit.Race(kit.Rounds(20_000), func() { require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int])) }, func() {
		require.NotEqual(t, errs[0] == nil, errs[1] == nil, "exactly one call must succeed: %v", errs)
		require.ErrorIs(t, errors.Join(errs[:]...), ErrFull)
		require.Equal(t, 2, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}

// The list has one shard, so Len and Stats are atomic snapshots even while requests are added.
func TestCapacity_IsNeverExceededInLenOrStats(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1, Capacity: 2})
	churn := func(key int) func() {
		return func() {
			for range 20 {
				_ = l.Add(key, Majority(1), kit.Ignore, OnSettled(time.Hour, func(Tally) {}))
				_ = l.Join(1-key, kit.Ignore)
				l.Ack(key, 1)
			}
		}
	}
	kit.Race(quick.FullOrShort(2000, 10), func() {}, func() {
		l.FailAll(kit.ErrTest)
		requireGauges(t, l, 0, 0, 0)
		kit.CheckCounters(t, l)
	}, churn(0), churn(1), func() {
		for range 100 {
			st := l.Stats()
			if n := l.Len(); n > 2 || st.Parked+st.Settling > 2 || n < 0 || st.Running < 0 {
				t.Errorf("a count is negative or above the capacity of 2: Len is %d, Stats is %+v", n, st)
			}
		}
	})
	require.NoError(t, l.Close())
}
