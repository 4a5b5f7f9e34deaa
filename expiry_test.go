package waitlist_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// A mass expiry moves the entries that stay to new memory. They keep their responses, sessions, reminders and deadlines.
func TestMassExpiry_EndsEachOnceAndSparesTheRest(t *testing.T) {
	const n = 4000
	clock, observed, reminded, settled := NewFakeClock(FakeStart), 0, 0, 0
	l := New[int](Options{Clock: clock, Shards: 1, Capacity: n, Timeout: time.Hour, OnEnd: func(e Ended) {
		require.Equal(t, clock.Now().Sub(FakeStart), e.Waited)
		observed++
	}})
	var outs Outcomes[int]
	var session Session
	for key := range n {
		opts := []AddOption{Timeout(time.Second)}
		switch key % 11 {
		case 0:
			opts = nil
		case 1:
			opts = []AddOption{InSession(&session)}
		case 2:
			opts = []AddOption{Remind(time.Minute, func(Tally) time.Duration { reminded++; return 0 })}
		case 3:
			opts = append(opts, InSession(&session))
		case 4:
			opts = append(opts, OnSettled(time.Second, func(Tally) { settled++ }))
		}
		require.NoError(t, l.Add(key, OfThree, outs.Note, opts...))
		l.Ack(key, 1)
	}
	l.PeerDown(3, ErrTest)
	const each = n/11 + 1
	require.Equal(t, each, l.FailFunc(func(key int) bool { // holds references across the expiry
		clock.Advance(FakeStart.Add(time.Second).Sub(clock.Now()))
		return key%11 == 0
	}, ErrTest))
	require.EqualValues(t, 2*each, CapacityInUse(l))
	Audit(t, l)
	require.Equal(t, each, session.End(nil))
	clock.Advance(time.Hour)
	require.Equal(t, each, reminded)
	require.Equal(t, each, settled)
	require.Equal(t, n, observed)
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(outs.Keys()))), n)
	for _, out := range outs.Take() {
		want := cmp.Or(map[int]End{0: EndFailed, 1: EndSession}[out.Key%11], EndTimedOut)
		require.Equal(t, want, out.End)
		require.Equal(t, want, out.Tally.End())
		require.Equal(t, "2 of {1 2 3}: acked [1], 3 refused (test reason)", out.Tally.String())
	}
	Audit(t, l)
}

func TestMassExpiry_DrainsAListThatShutsDownDespitePanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 2000
		clock, called := NewFakeClock(FakeStart), 0
		l := New[int](Options{Clock: clock, Shards: 2})
		for key := range n {
			require.NoError(t, l.Add(key, OfThree, func(out Outcome[int]) {
				assert.Equal(t, Stats{Added: n, TimedOut: n, Running: n - called, CallbackPanics: uint64(called)}, l.Stats())
				called++
				panic(out.Err)
			}))
		}
		go func() { assert.NoError(t, l.Shutdown(t.Context())) }()
		synctest.Wait()
		require.PanicsWithValue(t, ErrTimeout, func() { clock.Advance(time.Hour) })
		require.Equal(t, n, called)
		require.True(t, IsClosed(l.Done()))
	})
}

func TestMassExpiry_UsesTheExecutorAndDoesNotDrainAShardWithSurvivors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, runs := NewFakeClock(FakeStart), 0
		l := New[int](Options{Clock: clock, Shards: 1, Executor: func(run func()) { runs++; run() }})
		for key := range 1001 {
			require.NoError(t, l.Add(key, OfThree, Ignore))
		}
		l.Extend(1000, Forever)
		go func() { assert.NoError(t, l.Shutdown(context.Background())) }()
		synctest.Wait()
		clock.Advance(time.Hour)
		require.Equal(t, 1000, runs)
		require.False(t, IsClosed(l.Done()))
		require.True(t, l.Complete(1000, nil))
	})
}

func TestRemind_ThatOutlivesItsEntryDoesNotRescheduleAnother(t *testing.T) {
	s, reminded := NewStage(Options{}), 0
	require.NoError(t, s.Add("old", OfThree, Ignore, Remind(time.Second, func(tally Tally) time.Duration {
		require.Zero(t, tally.End())
		s.Complete("old", nil)
		for key := range 100 { // one of them would get the old entry's memory
			require.NoError(t, s.Add(fmt.Sprint(key), OfThree, Ignore, Remind(5*time.Second, func(Tally) time.Duration { reminded++; return 0 })))
		}
		return time.Second
	})))
	s.Clock.Advance(5 * time.Second)
	require.Zero(t, reminded)
	p, _ := s.Get("0")
	require.Equal(t, FakeStart.Add(11*time.Second), p.Deadline)
	s.Clock.Advance(time.Second)
	require.Equal(t, 100, reminded)
}

func TestRetain_CountsFromTheEndInABatchWithOthers(t *testing.T) {
	s := NewStage(Options{})
	require.NoError(t, s.Add("kept", All(1), Ignore, Retain(1)))
	require.NoError(t, s.Add("plain", All(1), Ignore))
	s.Clock.Advance(time.Second)
	require.Equal(t, 2, s.AckBatch([]string{"kept", "plain"}, 1))
	s.Sweep()
	require.True(t, s.Has("kept"))
	s.Clock.Advance(1)
	require.False(t, s.Has("kept"))
}

func TestRetain_ExpiresEvenIfTheClockPanickedAtTheEnd(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, All(1), Ignore, Retain(time.Second)))
	clock.Bend = func(time.Time) time.Time { clock.Bend = nil; panic("clock") }
	require.Panics(t, func() { l.Ack(1, 1) })
	require.True(t, l.Has(1))
	clock.Advance(time.Second)
	require.False(t, l.Has(1))
}
