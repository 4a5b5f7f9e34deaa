package rules

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// inPairs makes every two calls at once, each beside itself as well. That is for the race detector: it sees what no lock
// guards, even if the two do not meet closely.
func inPairs(prepare func(), calls ...func()) {
	round, n := 0, len(calls)
	Collide(Sized(3_000, 2*n*n), func() { round++; prepare() }, func() {},
		func() { calls[round%n]() }, func() { calls[round/n%n]() })
}

func TestEveryTwoCallsOfAWaitingListAtOnce(t *testing.T) {
	list, _ := manual(Options{Shards: 1})
	var session *Session
	inPairs(func() {
		list.FailAll(nil)
		session = new(Session)
		require.NoError(t, list.Add(1, OfThree, Ignore[int]))
		require.NoError(t, list.Add(2, OfThree, Ignore[int], InSession(session)))
	},
		func() { list.Ack(1, 1) },
		func() { list.AckBatch([]int{1, 2, 9}, 2) },
		func() { list.Nack(9, 1, nil) },
		func() { list.Extend(1, time.Hour) },
		func() { _, _ = list.SetQuorum(1, All(1)) },
		func() { list.Complete(1, nil) },
		func() { _ = list.Add(3, OfThree, Ignore[int], InSession(session)) },
		func() { _ = list.Join(1, Ignore[int], InSession(session)) },
		func() { session.End(nil) },
	)
	Audit(t, list)
}

func TestEveryTwoCallsOfASessionAtOnce(t *testing.T) {
	list, _ := manual(Options{})
	var session *Session
	inPairs(func() {
		list.FailAll(nil)
		session = new(Session)
		require.NoError(t, list.Add(1, OfThree, Ignore[int]))
	},
		func() { _ = list.Add(2, OfThree, Ignore[int], InSession(session)) },
		func() { _ = list.Add(1, OfThree, Ignore[int], InSession(session)) }, // is refused
		func() { _ = list.Join(1, Ignore[int], InSession(session)) },
		func() { session.End(nil) },
		func() { session.Len() },
	)
	Audit(t, list)
}

func TestEveryTwoCallsOfAWatermarkListAtOnce(t *testing.T) {
	var list *WatermarkList[int]
	inPairs(func() {
		list = NewWatermarkList(0, Options{ManualSweep: true})
		SetRule(t, list, OfThree)
		list.Ack(3, 1)
		ParkAt(t, list, Ignore[int], 5, 6)
	},
		func() { _ = list.Add(5, Ignore[int]) },
		func() { _ = list.Add(0, Ignore[int]) },
		func() { _, _ = list.Wait(t.Context(), 0) },
		func() { list.Ack(5, 2) },
		func() { list.Advance(5) },
		func() { _, _ = list.SetQuorum(All(1), nil) },
		func() { list.Appended(4) },
		func() { list.BeginTerm(2) },
		func() { _, _ = list.Truncate(6, nil) },
		func() { list.Watermark() },
		func() { list.Match(1) },
	)
}

func TestEveryTwoCallsOfAFakeClockAtOnce(t *testing.T) {
	over, cancel := context.WithCancel(t.Context())
	cancel()
	var clock *FakeClock
	var timer Timer
	inPairs(func() {
		clock = NewFakeClock(FakeStart)
		timer = clock.AfterFunc(1, func() {})
	},
		func() { clock.Now() },
		func() { clock.Armed() },
		func() { clock.Next() },
		func() { clock.Advance(1) },
		func() { clock.AfterFunc(1, func() {}) },
		func() { timer.Stop() },
		func() { timer.Reset(2) },
		func() { _ = clock.WaitArmed(over, 9) },
	)
}

// The verdict on many members takes long. If it still ends the entry because a peer was down, PeerUp waits for that: the
// entry's place is free afterwards.
func TestPeerUpWaitsForVerdictsThatKnowThePeerAsDown(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 1})
	members := Sized(5000, 200)
	rule := AtLeast(members-1, Span(1, members)...)
	var nacked AckResult
	var err error
	first, second := closely(func() { nacked = list.Nack(1, 2, nil) }, func() {
		list.PeerUp(1)
		err = list.Add(2, OfThree, Ignore[int])
	})
	Collide(Rounds(10_000), func() {
		require.NoError(t, list.Add(1, rule, Ignore[int]))
		list.PeerDown(1, nil)
	}, func() {
		if nacked == AckDecided {
			require.NoError(t, err)
		}
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	Audit(t, list)
}

// A mover has called as many completions of others as it may, and leaves the rest to the list's goroutine. Meanwhile
// another goroutine arms the timer, whose clock needs the list's lock, and then moves the mark as well.
func TestMoverPassesOnBesideAnotherAndBesideTheTimer(t *testing.T) {
	const own, patience, others = 1, 256, 300
	var list *WatermarkList[int]
	var arming, passed atomic.Bool
	called := 0
	Collide(Sized(5_000, 5), func() {
		called = 0
		arming.Store(false)
		passed.Store(false)
		clock := NewHandClock()
		clock.Meddle = func(call TimerCall, d time.Duration, do func(time.Duration) bool) bool {
			if call == Arm {
				arming.Store(true)
				for range 5_000 {
					arming.Load()
				}
				list.Len()
			}
			return do(d)
		}
		list = NewWatermarkList(0, Options{Clock: clock})
		for index := range own + others {
			require.NoError(t, list.Add(index+1, func(Outcome[int]) {
				if called++; called == 1 {
					list.Advance(own + others)
				}
				for called == own+patience && !arming.Load() {
					runtime.Gosched()
				}
				passed.Store(called > own+patience)
			}, Timeout(Forever)))
		}
	}, func() {
		AwaitCalls(list)
		require.Equal(t, own+others, called)
		AuditMarks(t, list)
	}, func() { list.Advance(own) }, func() {
		for index := 1000; index < 10_000 && !passed.Load(); index++ {
			_ = list.Add(index, Ignore[int])
			list.Advance(index)
		}
	})
}
