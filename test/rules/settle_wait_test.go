package rules

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// The timer is armed for the deadlines of the requests, which are later than the times at which they settle.
func TestOnSettled_OfSeveralThatEndAtOnceEachSettlesOnTime(t *testing.T) {
	var j journal
	s := NewStage(Options{})
	keys := []string{"five", "one", "nine"}
	for i, within := range []time.Duration{5, 1, 9} {
		require.NoError(t, s.Add(keys[i], AtLeast(1, 1, 2), Ignore, OnSettled(within*time.Second, func(Tally) { j.note("%s", keys[i]) })))
	}
	require.Equal(t, 3, s.AckBatch(keys, 1))
	for _, step := range []struct {
		pause time.Duration
		want  string
	}{{1, "one"}, {4, "five"}, {4, "nine"}} {
		s.Clock.Advance(step.pause*time.Second - 1)
		require.Empty(t, j.take())
		s.Clock.Advance(1)
		require.Equal(t, []string{step.want}, j.take())
	}
	Audit(t, s.WaitingList)
}

func TestOnSettled_OfAWaitThatAllHaveAnsweredOrWhoseTimeIsShort(t *testing.T) {
	s := NewStage(Options{})
	settled := 0
	for _, within := range []time.Duration{1, time.Hour} {
		_, err := s.Wait(t.Context(), "k", AtLeast(2, 1, 2, 3), func() error {
			if within > 1 {
				s.Nack("k", 3, ErrTest)
			}
			require.Equal(t, AckCounted, s.Ack("k", 1))
			require.Equal(t, AckDecided, s.Ack("k", 2))
			return nil
		}, OnSettled(within, func(Tally) { settled++ }))
		require.NoError(t, err)
		if within == 1 {
			require.Zero(t, settled)
			s.Clock.Advance(1)
		}
		require.Equal(t, 1, settled, within)
		settled = 0
	}
	requireGauges(t, s.WaitingList, 0, 0, 0)
	Audit(t, s.WaitingList)
}

// Each step that needs the clock is tried once.
func TestFaultyClock_ThatAlwaysPanicsIsNotAskedAgainAndAgain(t *testing.T) {
	for _, reads := range []bool{true, false} {
		clock, faults := newFaultyClock()
		called := 0
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		require.NoError(t, l.Add(1, OfThree, func(Outcome[int]) { called++ }, OnSettled(time.Second, func(Tally) {})))
		breaks := &faults.reset
		if reads {
			breaks = &faults.now
		}
		*breaks = 100
		require.PanicsWithValue(t, "clock", func() { l.FailAll(ErrTest) })
		require.Equal(t, 1, called)
		require.Greater(t, *breaks, 90)
	}
}
