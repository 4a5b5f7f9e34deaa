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

func TestCapacity_EveryEndGivesItBackBeforeTheCallback(t *testing.T) {
	for _, ending := range kit.Endings {
		s := kit.NewKeyedFixture(Options{Capacity: 1})
		var err error = kit.ErrTest
		s.Park(t, "k", func(Outcome[string]) { err = s.Add("next", kit.MajorityOfOthers, kit.Ignore) })
		require.ErrorIs(t, s.Add("other", kit.MajorityOf3, kit.Ignore), ErrFull)
		ending.Run(s, "k")
		if ending.End == EndClosed {
			require.ErrorIs(t, err, ErrClosed, ending.Name)
		} else {
			require.NoError(t, err, ending.Name)
		}
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestCapacity_IsFreeAgainBeforeTheFirstCallback(t *testing.T) {
	forEachBulkEnding(t, func(t *testing.T, build func(Options) *fixture, w bulkEnding) {
		s := build(Options{Capacity: 50})
		free := 0
		for i := range 50 {
			s.park(t, 11+i, func(Outcome[int]) {
				if free++; free == 1 && w.end != EndClosed {
					for j := range 50 {
						require.NoError(t, s.add(5000+j, kit.Ignore))
					}
					require.ErrorIs(t, s.add(6000, kit.Ignore), ErrFull)
				}
			})
		}
		require.ErrorIs(t, s.add(6000, kit.Ignore), ErrFull)
		require.ErrorIs(t, s.add(6000, kit.Ignore, Timeout(0)), ErrTimeout)
		require.ErrorIs(t, s.add(6000, nil), ErrNilCallback)
		require.ErrorIs(t, s.add(6000, kit.Ignore, Remind(0, nil)), ErrInvalidOption)
		_, err := s.wait(t.Context(), 6000)
		require.ErrorIs(t, err, ErrFull)
		require.Equal(t, 50, s.Len())
		w.run(s)
		require.Equal(t, 50, free)
		require.EqualValues(t, 5+min(1, s.Len()), s.Stats().Refused)
		s.checkIdle(t)
	})
}

func TestCapacity_BoundsParkedSettlingAndRetained(t *testing.T) {
	s := kit.NewKeyedFixture(Options{Capacity: 4, Timeout: time.Hour})
	s.Park(t, "parked", kit.Ignore)
	retainSucceeded(t, s, "settling", OnSettled(time.Hour, func(Tally) {}))
	retainSucceeded(t, s, "retained")
	retainAbandoned(t, s, "abandoned")
	requireCapacityInUse(t, s, 1, 1, 2)
	require.ErrorIs(t, s.Add("new", kit.MajorityOf3, kit.Ignore), ErrFull)

	for _, key := range []string{"settling", "retained", "abandoned"} {
		require.NoError(t, s.Join(key, kit.Ignore), "a retry needs no capacity: %s", key)
	}
	require.ErrorIs(t, s.Join("abandoned", kit.Ignore), ErrFull, "a second waiter does")
	requireCapacityInUse(t, s, 2, 1, 1)

	s.Clock.Advance(retention)
	require.NoError(t, s.Add("new", kit.MajorityOf3, kit.Ignore))
	require.ErrorIs(t, s.Add("newer", kit.MajorityOf3, kit.Ignore), ErrFull)
}

func TestCapacity_IsExactUnderConcurrency(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for _, c := range []struct {
			capacity, each, rounds int
			manual                 bool
			drain                  func(s *fixture) int
		}{
			{5, 3, kit.Rounds(5_000), true, func(s *fixture) int { return s.FailAll(nil) }},
			{100, 200, 1, false, func(s *fixture) int { return s.reachUpTo(1000) }},
		} {
			s := build(Options{Capacity: c.capacity, ManualSweep: c.manual})
			var key, added atomic.Int64
			racer := func() {
				for range c.each {
					if err := s.add(10+int(key.Add(1)), kit.Ignore); err == nil {
						added.Add(1)
					} else {
						assert.ErrorIs(t, err, ErrFull)
					}
				}
			}
			kit.Race(c.rounds, func() { added.Store(0) }, func() {
				require.EqualValues(t, c.capacity, added.Load(), "none too many, and none rejected while there was room")
				require.Equal(t, c.capacity, c.drain(s))
			}, racer, racer, racer, racer)
			s.checkIdle(t)
		}
	})
}

func TestLastPlaceIsTakenByOneOfTwo(t *testing.T) {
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
		require.EqualValues(t, 1, accepted.Load(), "accepted, with one place free")
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}

func TestLastPlaceIsTakenByAJoinOrAnAdd(t *testing.T) {
	list, _ := newManualSweepList(Options{Capacity: 2})
	var errs [2]error
	first, second := alignRacers(
		func() { errs[0] = list.Join(1, kit.Ignore[int]) },
		func() { errs[1] = list.Add(2, kit.MajorityOf3, kit.Ignore[int]) })
	kit.Race(kit.Rounds(20_000), func() { require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int])) }, func() {
		require.NotEqual(t, errs[0] == nil, errs[1] == nil, "%v", errs)
		require.ErrorIs(t, errors.Join(errs[:]...), ErrFull)
		require.Equal(t, 2, list.FailAll(nil))
	}, first, second)
	kit.CheckCounters(t, list)
}

// A list of one shard has a moment, and the capacity holds at each.
func TestGauges_NeverAboveTheCapacity(t *testing.T) {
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
				t.Errorf("%d parked, %+v", n, st)
			}
		}
	})
	require.NoError(t, l.Close())
}
