package clocks

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/quartz"
	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
)

// advanceQuartz moves the clock forward by d. It stops at each timer on the way, and waits for the
// callbacks that the timer runs.
func advanceQuartz(t *testing.T, clock *quartz.Mock, d time.Duration) {
	t.Helper()
	for d > 0 {
		step := d
		if untilTimer, ok := clock.Peek(); ok {
			step = min(step, untilTimer)
		}
		clock.Advance(step).MustWait(t.Context())
		d -= step
	}
}

// writes parks a request that needs two of three acks, on a clock, and returns where its outcome will come.
func writes(t *testing.T, clock waitlist.Clock) <-chan waitlist.Outcome[int] {
	list := waitlist.New[int](waitlist.Options{Clock: clock, Timeout: 5 * time.Second})
	t.Cleanup(func() { _ = list.Close() })
	ended := make(chan waitlist.Outcome[int], 1)
	require.NoError(t, list.Add(1, waitlist.All(1, 2, 3), func(out waitlist.Outcome[int]) { ended <- out }))
	list.Ack(1, 1)
	list.Ack(1, 2)
	return ended
}

func TestClockwork_TimesOutAfterFiveSecondsPeer3Missing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := clockwork.NewFakeClock()
		advance := func(d time.Duration) {
			synctest.Wait()
			clock.Advance(d)
			synctest.Wait()
		}
		ended := writes(t, Clockwork(clock))
		advance(5*time.Second - 1)
		require.Empty(t, ended)
		advance(1)
		require.Len(t, ended, 1)
		out := <-ended
		require.Equal(t, waitlist.EndTimedOut, out.End)
		require.Equal(t, []waitlist.PeerID{3}, slices.Collect(out.Tally.Missing()))
	})
}

func TestQuartz_TimesOutAfterFiveSecondsPeer3Missing(t *testing.T) {
	clock := quartz.NewMock(t)
	ended := writes(t, Quartz(clock))
	advanceQuartz(t, clock, 5*time.Second-1)
	require.Empty(t, ended)
	advanceQuartz(t, clock, 1)
	require.Len(t, ended, 1)
	out := <-ended
	require.Equal(t, waitlist.EndTimedOut, out.End)
	require.Equal(t, []waitlist.PeerID{3}, slices.Collect(out.Tally.Missing()))
}

func TestQuartz_AdvancesPastTheTimerOfARequestThatHasSucceeded(t *testing.T) {
	clock := quartz.NewMock(t)
	list := waitlist.New[int](waitlist.Options{Clock: Quartz(clock), Timeout: 5 * time.Second})
	defer list.Close()
	var ends []waitlist.End
	record := func(out waitlist.Outcome[int]) { ends = append(ends, out.End) }

	require.NoError(t, list.Add(1, waitlist.All(1), record))
	advanceQuartz(t, clock, time.Second)
	list.Ack(1, 1)
	require.NoError(t, list.Add(2, waitlist.All(1), record))
	advanceQuartz(t, clock, 5*time.Second) // the first request's timer is due after 4 s
	require.Equal(t, []waitlist.End{waitlist.EndReached, waitlist.EndTimedOut}, ends)
}

// The timer of a list is stopped and set again in both.
func TestClocks_AnEarlierDeadlineMovesTheTimer(t *testing.T) {
	fake, mock := clockwork.NewFakeClock(), quartz.NewMock(t)
	for name, clock := range map[string]struct {
		clock   waitlist.Clock
		advance func(time.Duration)
	}{
		"clockwork": {Clockwork(fake), fake.Advance},
		"quartz":    {Quartz(mock), func(d time.Duration) { advanceQuartz(t, mock, d) }},
	} {
		list := waitlist.New[string](waitlist.Options{Clock: clock.clock})
		ended := make(chan string, 2)
		for key, timeout := range map[string]time.Duration{"late": time.Minute, "early": time.Second} {
			require.NoError(t, list.Add(key, waitlist.External(), func(out waitlist.Outcome[string]) {
				ended <- out.Key + " " + out.End.String()
			}, waitlist.Timeout(timeout)), name)
		}
		clock.advance(time.Second)
		require.Equal(t, "early timed out", <-ended, name)
		require.Equal(t, 1, list.Len(), name)
		require.NoError(t, list.Close())
		require.Equal(t, "late closed", <-ended, name)
		<-list.Done()
	}
}
