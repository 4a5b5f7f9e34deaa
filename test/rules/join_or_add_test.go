package rules

import (
	"context"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestAddOrJoin_AddsOnlyIfTheKeyIsNotInUse(t *testing.T) {
	f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
	addOrJoin := func(opts ...AddOption) bool {
		added, err := f.AddOrJoin("k", kit.MajorityOf3, got.Record, opts...)
		require.NoError(t, err)
		return added
	}
	first := new(Session)
	require.True(t, addOrJoin(InSession(first), Message("first"), Retain(time.Hour)))
	require.False(t, addOrJoin(Message("second"), Timeout(time.Nanosecond)))
	first.End(kit.ErrTest)
	require.Equal(t, EndSession, got.TakeOne(t).End)

	f.Clock.Advance(time.Millisecond)
	require.Equal(t, map[string]any{"k": "first"}, maps.Collect(f.Outstanding(1)), "a join must not replace the entry's message")
	f.Complete("k", 7)
	require.Equal(t, 7, got.TakeOne(t).Value)
	require.False(t, addOrJoin(), "the request must join the retained outcome")
	require.Equal(t, 7, got.TakeOne(t).Value)

	f.Clock.Advance(time.Hour)
	require.True(t, addOrJoin(OnSettled(time.Hour, func(Tally) {})))
	f.Clock.Advance(time.Minute)
	require.Equal(t, EndTimedOut, got.TakeOne(t).End)
	added, err := f.AddOrJoin("k", kit.MajorityOf3, got.Record)
	require.ErrorIs(t, err, ErrDuplicateKey, "a settling entry must reject a join")
	require.False(t, added)
}

func TestOrJoin_ConcurrentWaitsShareOneSendAndItsResult(t *testing.T) {
	n := quick.FullOrShort(1000, 50)
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{Capacity: n})
		var all sync.WaitGroup
		sent, values := 0, make(chan any, n)
		for range n {
			all.Go(func() {
				out, err := l.Wait(t.Context(), 7, kit.MajorityOf3, func() error { sent++; return nil }, OrJoin())
				require.NoError(t, err)
				values <- out.Value
			})
		}
		synctest.Wait()
		require.Equal(t, 1, sent)
		requireGauges(t, l, n, 0, 0)
		_, err := l.Wait(t.Context(), 7, kit.MajorityOf3, nil, OrJoin())
		require.ErrorIs(t, err, ErrFull)
		_, err = l.Wait(t.Context(), 7, kit.MajorityOf3, nil)
		require.ErrorIs(t, err, ErrDuplicateKey)
		kit.CheckCounters(t, l)
		require.True(t, l.Complete(7, "result"))
		all.Wait()
		for range n {
			require.Equal(t, "result", <-values)
		}
		require.EqualValues(t, n-1, l.Stats().Joined)
		kit.CheckCounters(t, l)
		require.NoError(t, l.Close())
	})
}

func TestOrJoin_IsRequiredToJoinAndIsRejectedDuringShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
		_, err := l.Wait(t.Context(), 1, kit.MajorityOf3, nil, Timeout(time.Second))
		require.ErrorIs(t, err, ErrDuplicateKey)
		go func() { _ = l.Shutdown(t.Context()) }()
		synctest.Wait()
		_, err = l.Wait(t.Context(), 1, kit.MajorityOf3, nil, OrJoin())
		require.ErrorIs(t, err, ErrClosed)
		require.True(t, l.Complete(1, nil))
	})
}

func TestOrJoin_DoesNotCapAWaitThatJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		go l.Wait(ctx, 1, kit.MajorityOf3, nil)
		synctest.Wait()
		start := time.Now()
		_, err := l.Wait(ctx, 1, kit.MajorityOf3, nil, OrJoin(), Timeout(time.Second), Retain(time.Second))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Hour, time.Since(start))
	})
}

func TestOrJoin_ValidatesButIgnoresTheQuorumAndOptionsOfAJoiningWait(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, Note("first")))
	wait := func(q Quorum, opts ...AddOption) error {
		out, err := f.Wait(t.Context(), "k", q, func() error { t.Error("a rejected Wait called send"); return nil }, append(opts, OrJoin())...)
		require.Zero(t, out.End)
		return err
	}
	require.ErrorIs(t, wait(Quorum{}), ErrInvalidQuorum)
	require.ErrorIs(t, wait(kit.MajorityOf3, Timeout(0)), ErrTimeout)
	require.ErrorIs(t, wait(kit.MajorityOf3, Remind(0, nil)), ErrInvalidOption)
	require.ErrorIs(t, f.Add("k", kit.MajorityOf3, kit.Ignore, OrJoin()), ErrInvalidOption)
	f.PeerDown(8, kit.ErrTest)
	w := startWait(f, t.Context(), "k", Majority(8), func() error { t.Error("a joined Wait called send"); return nil }, OrJoin(), Note("second"), Timeout(1),
		OnSettled(1, func(Tally) { t.Error("OnSettled of a joined Wait ran") }), Remind(1, func(Tally) time.Duration { t.Error("Remind of a joined Wait ran"); return 0 }))
	f.Clock.Advance(time.Second)
	p, _ := f.Get("k")
	require.Equal(t, "first", p.Note)
	require.Equal(t, kit.StartTime.Add(10*time.Second), p.Deadline)
	require.Equal(t, AckNotMember, f.Ack("k", 8))
	require.True(t, f.Complete("k", 1))
	<-w.returned
	require.NoError(t, w.err)
	require.Equal(t, kit.MajorityOf3.String(), w.out.Tally.Quorum().String())
	_, err := f.Wait(t.Context(), "k", Majority(8), nil, OrJoin())
	require.ErrorIs(t, err, ErrUnreachable, "with no entry to join, the Wait's own quorum must apply")
	kit.CheckCounters(t, f.WaitingList)
}

func TestAddOrJoin_SucceedsEvenIfTheEntryEndsConcurrently(t *testing.T) {
	workers, each := 4, quick.FullOrShort(2000, 100)
	list := New[int](Options{Timeout: Forever})
	var sent, completed, called atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for range each {
				added, err := list.AddOrJoin(1, External(), func(Outcome[int]) { called.Add(1) })
				if assert.NoError(t, err) && added {
					sent.Add(1)
					runtime.Gosched()
					if list.Complete(1, nil) {
						completed.Add(1)
					}
				}
			}
		})
	}
	wg.Wait()
	require.EqualValues(t, workers*each, called.Load())
	require.Equal(t, sent.Load(), completed.Load())
}

func TestOrJoin_EachOfTwoRacingWaitsEitherSendsOrJoins(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var sent atomic.Int32
	var failed atomic.Bool
	wait := func() {
		out, err := list.Wait(context.Background(), 1, kit.MajorityOf3, func() error {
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
	first, second := alignRacers(wait, wait)
	joined := uint64(0)
	kit.Race(kit.Rounds(10_000), func() { sent.Store(0) }, func() {
		require.False(t, failed.Load())
		joined += 2 - uint64(sent.Load())
	}, first, second)
	require.Equal(t, joined, list.Stats().Joined, "every Wait that did not send must have joined")
	kit.CheckCounters(t, list)
}
