package rules

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestCapacity_EveryEndGivesItBackBeforeTheCallback(t *testing.T) {
	for _, ending := range Endings {
		s := NewStage(Options{Capacity: 1})
		var err error = ErrTest
		s.Park(t, "k", func(Outcome[string]) { err = s.Add("next", OfOthers, Ignore) })
		require.ErrorIs(t, s.Add("other", OfThree, Ignore), ErrFull)
		ending.Run(s, "k")
		if ending.End == EndClosed {
			require.ErrorIs(t, err, ErrClosed, ending.Name)
		} else {
			require.NoError(t, err, ending.Name)
		}
		Audit(t, s.WaitingList)
	}
}

func TestCapacity_IsExactUnderConcurrency(t *testing.T) {
	l := New[int](Options{Capacity: 5, ManualSweep: true})
	var key, added atomic.Int64
	racer := func() {
		for range 3 {
			if l.Add(int(key.Add(1)), OfThree, Ignore) == nil {
				added.Add(1)
			}
		}
	}
	Collide(Rounds(5_000), func() { added.Store(0) }, func() {
		require.EqualValues(t, 5, added.Load(), "twelve tried, five fit, and none of the five was turned away")
		require.Equal(t, 5, l.FailAll(nil))
	}, racer, racer, racer, racer)
	Audit(t, l)
}

func TestCapacity_IsFreeAgainBeforeTheFirstCallback(t *testing.T) {
	inEveryWay(t, func(t *testing.T, build func(Options) *stand, w way) {
		s := build(Options{Capacity: 50})
		free := 0
		for i := range 50 {
			s.park(t, 11+i, func(Outcome[int]) {
				if free++; free == 1 && w.end != EndClosed {
					for j := range 50 {
						require.NoError(t, s.add(5000+j, Ignore))
					}
					require.ErrorIs(t, s.add(6000, Ignore), ErrFull)
				}
			})
		}
		require.ErrorIs(t, s.add(6000, Ignore), ErrFull)
		require.ErrorIs(t, s.add(6000, Ignore, Timeout(0)), ErrTimeout)
		require.ErrorIs(t, s.add(6000, nil), ErrNilCallback)
		require.ErrorIs(t, s.add(6000, Ignore, Remind(0, nil)), ErrInvalidOption)
		_, err := s.wait(t.Context(), 6000)
		require.ErrorIs(t, err, ErrFull)
		require.Equal(t, 50, s.Len())
		w.run(s)
		require.Equal(t, 50, free)
		require.EqualValues(t, 5+min(1, s.Len()), s.Stats().Refused)
		s.audit(t)
	})
}

func TestCapacity_IsExactForBothUnderConcurrency(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *stand) {
		s := build(Options{Capacity: 100})
		var wg sync.WaitGroup
		var accepted atomic.Int64
		for g := range 4 {
			wg.Go(func() {
				for i := range 200 {
					switch err := s.add(11+i*4+g, Ignore); {
					case err == nil:
						accepted.Add(1)
					case !errors.Is(err, ErrFull):
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		require.EqualValues(t, 100, accepted.Load())
		require.Equal(t, 100, s.reach(1000))
		s.audit(t)
	})
}
