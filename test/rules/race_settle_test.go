package rules

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// manual makes a list that only these tests sweep, on a clock that only they advance.
func manual(o Options) (*WaitingList[int], *FakeClock) {
	clock := NewFakeClock(FakeStart)
	o.ManualSweep, o.Clock, o.Shards = true, clock, cmp.Or(o.Shards, Sized(0, 4))
	return New[int](o), clock
}

func TestSettlingIsClaimedByOneOfTheLastTwoAnswers(t *testing.T) {
	list, _ := manual(Options{})
	var done, settled atomic.Int32
	var early atomic.Bool
	first, second := closely(func() { list.Ack(1, 2) }, func() { list.Ack(1, 3) })
	Collide(Rounds(20_000), func() {
		done.Store(0)
		settled.Store(0)
		require.NoError(t, list.Add(1, OfThree, func(Outcome[int]) { done.Add(1) },
			OnSettled(time.Hour, func(Tally) {
				early.Store(done.Load() == 0)
				settled.Add(1)
			})))
		list.Ack(1, 1)
	}, func() {
		require.EqualValues(t, 1, done.Load())
		require.EqualValues(t, 1, settled.Load())
		require.False(t, early.Load(), "settled before its callback was back")
		require.Zero(t, list.Stats().Settling)
	}, first, second)
	Audit(t, list)
}

func TestSettlingIsClaimedByItsSweepOrItsLastAnswer(t *testing.T) {
	list, clock := manual(Options{Capacity: 1})
	var settled atomic.Int32
	first, second := closely(func() { list.Ack(1, 3) }, func() { list.Sweep() })
	Collide(Rounds(20_000), func() {
		settled.Store(0)
		require.NoError(t, list.Add(1, OfThree, Ignore[int], Timeout(time.Hour),
			OnSettled(1, func(Tally) { settled.Add(1) })))
		list.Ack(1, 1)
		list.Ack(1, 2)
		clock.Advance(1)
	}, func() { require.EqualValues(t, 1, settled.Load()) }, first, second)
	Audit(t, list)
}

func TestReminderBesideTheEndLeavesNothingBehind(t *testing.T) {
	list, clock := manual(Options{})
	var done, reminded atomic.Int32
	first, second := closely(func() { list.Ack(1, 2) }, func() { list.Sweep() })
	total := uint64(0)
	Collide(Rounds(20_000), func() {
		done.Store(0)
		reminded.Store(0)
		require.NoError(t, list.Add(1, OfThree, func(Outcome[int]) { done.Add(1) },
			Remind(1, func(Tally) time.Duration { reminded.Add(1); return 1 })))
		list.Ack(1, 1)
		clock.Advance(1)
	}, func() {
		total += uint64(reminded.Load())
		require.EqualValues(t, 1, done.Load())
		require.LessOrEqual(t, reminded.Load(), int32(1))
		clock.Advance(time.Second)
		list.Sweep()
		st := list.Stats()
		require.Equal(t, total, st.Reminded, "what has ended is not reminded of")
		require.Zero(t, st.Running)
	}, first, second)
	Audit(t, list)
}

func TestExtendBesideASweepIsNeverLost(t *testing.T) {
	list, clock := manual(Options{})
	var extended bool
	var expired int
	var outs Outcomes[int]
	first, second := closely(func() { extended = list.Extend(1, time.Hour) }, func() { expired = list.Sweep() })
	Collide(Rounds(20_000), func() {
		require.NoError(t, list.Add(1, OfThree, outs.Note, Timeout(1)))
		clock.Advance(1)
	}, func() {
		require.Equal(t, extended, expired == 0, "extended: %v, expired: %d", extended, expired)
		require.Equal(t, 1-expired, list.FailAll(nil))
		require.Len(t, outs.Take(), 1)
	}, first, second)
	Audit(t, list)
}

func TestJoinBesideTheEndIsToldOrRefused(t *testing.T) {
	list, _ := manual(Options{})
	var told atomic.Int32
	var err error
	note := func(Outcome[int]) { told.Add(1) }
	first, second := closely(func() { list.Ack(1, 2) }, func() { err = list.Join(1, note) })
	Collide(Rounds(20_000), func() {
		told.Store(0)
		require.NoError(t, list.Add(1, OfThree, note))
		list.Ack(1, 1)
	}, func() {
		if err != nil {
			require.ErrorIs(t, err, ErrUnknownKey)
		}
		require.Equal(t, err == nil, told.Load() == 2, "%d were told; the Join: %v", told.Load(), err)
		require.Zero(t, list.Len())
	}, first, second)
	Audit(t, list)
}

func TestTwoWaitsWithOrJoinShareOneEnd(t *testing.T) {
	list, _ := manual(Options{})
	var sent atomic.Int32
	var failed atomic.Bool
	wait := func() {
		out, err := list.Wait(context.Background(), 1, OfThree, func() error {
			sent.Add(1)
			for spins := 0; list.Len() < 2 && spins < 200; spins++ {
			}
			list.AckBatch([]int{1}, 1)
			list.AckBatch([]int{1}, 2)
			return nil
		}, OrJoin())
		if err != nil || out.End != EndReached {
			failed.Store(true)
		}
	}
	first, second := closely(wait, wait)
	joined := uint64(0)
	Collide(Rounds(10_000), func() { sent.Store(0) }, func() {
		require.False(t, failed.Load())
		joined += 2 - uint64(sent.Load())
	}, first, second)
	require.Equal(t, joined, list.Stats().Joined, "who did not send has joined")
	Audit(t, list)
}

func TestLastPlaceIsTakenByAJoinOrAnAdd(t *testing.T) {
	list, _ := manual(Options{Capacity: 2})
	var errs [2]error
	first, second := closely(
		func() { errs[0] = list.Join(1, Ignore[int]) },
		func() { errs[1] = list.Add(2, OfThree, Ignore[int]) })
	Collide(Rounds(20_000), func() { require.NoError(t, list.Add(1, OfThree, Ignore[int])) }, func() {
		require.NotEqual(t, errs[0] == nil, errs[1] == nil, "%v", errs)
		require.ErrorIs(t, errors.Join(errs[:]...), ErrFull)
		require.Equal(t, 2, list.FailAll(nil))
	}, first, second)
	Audit(t, list)
}
