package rules

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// raceEveryPair runs every pair of the calls concurrently, including each call with itself. It
// relies on the race detector, which reports unsynchronized access even if the calls do not
// overlap.
func raceEveryPair(prepare func(), calls ...func()) {
	round, n := 0, len(calls)
	kit.Race(quick.FullOrShort(3_000, 2*n*n), func() { round++; prepare() }, func() {},
		func() { calls[round%n]() }, func() { calls[round/n%n]() })
}

func TestWaitingList_MethodsHaveNoDataRaces(t *testing.T) {
	list, _ := newManualSweepList(Options{Shards: 1})
	var session *Session
	raceEveryPair(func() {
		list.FailAll(nil)
		session = new(Session)
		require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int]))
		require.NoError(t, list.Add(2, kit.MajorityOf3, kit.Ignore[int], InSession(session)))
	},
		func() { list.Ack(1, 1) },
		func() { list.AckBatch([]int{1, 2, 9}, 2) },
		func() { list.Nack(9, 1, nil) },
		func() { list.Extend(1, time.Hour) },
		func() { _, _ = list.SetQuorum(1, All(1)) },
		func() { list.Complete(1, nil) },
		func() { _ = list.Add(3, kit.MajorityOf3, kit.Ignore[int], InSession(session)) },
		func() { _ = list.Join(1, kit.Ignore[int], InSession(session)) },
		func() { session.End(nil) },
	)
	kit.CheckCounters(t, list)
}

func TestSession_MethodsHaveNoDataRaces(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var session *Session
	raceEveryPair(func() {
		list.FailAll(nil)
		session = new(Session)
		require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int]))
	},
		func() { _ = list.Add(2, kit.MajorityOf3, kit.Ignore[int], InSession(session)) },
		// This Add is rejected, because key 1 is already parked.
		func() { _ = list.Add(1, kit.MajorityOf3, kit.Ignore[int], InSession(session)) },
		func() { _ = list.Join(1, kit.Ignore[int], InSession(session)) },
		func() { session.End(nil) },
		func() { session.Len() },
	)
	kit.CheckCounters(t, list)
}

func TestWatermarkList_MethodsHaveNoDataRaces(t *testing.T) {
	var list *WatermarkList[int]
	raceEveryPair(func() {
		list = NewWatermarkList(0, Options{ManualSweep: true})
		kit.MustSetQuorum(t, list, kit.MajorityOf3)
		list.Ack(3, 1)
		kit.ParkAt(t, list, kit.Ignore[int], 5, 6)
	},
		func() { _ = list.Add(5, kit.Ignore[int]) },
		func() { _ = list.Add(0, kit.Ignore[int]) },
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

func TestFakeClock_MethodsHaveNoDataRaces(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	var clock *FakeClock
	var timer Timer
	raceEveryPair(func() {
		clock = NewFakeClock(kit.StartTime)
		timer = clock.AfterFunc(1, func() {})
	},
		func() { clock.Now() },
		func() { clock.Armed() },
		func() { clock.Next() },
		func() { clock.Advance(1) },
		func() { clock.AfterFunc(1, func() {}) },
		func() { timer.Stop() },
		func() { timer.Reset(2) },
		func() { _ = clock.WaitArmed(canceled, 9) },
	)
}

// Match, Watermark, Session.Len and FakeClock.Armed must each return a value from before, between
// or after the concurrent calls.
func TestWatermarkList_StateMayBeReadDuringAddAndAck(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	list := NewWatermarkList(0, Options{Clock: clock})
	_, err := list.SetQuorum(kit.MajorityOf3, nil)
	require.NoError(t, err)
	var session Session
	index := 0
	var match, watermark, sessionLen, armed int
	kit.Race(kit.Rounds(20_000), func() { index++ }, func() {
		require.Contains(t, []int{index - 1, index}, match)
		require.Contains(t, []int{index - 1, index}, watermark)
		require.Contains(t, []int{0, 1}, sessionLen)
		require.Contains(t, []int{0, 1, 2}, armed)
		require.Zero(t, session.Len())
	},
		func() {
			_ = list.Add(index, kit.Ignore[int], InSession(&session))
			list.Ack(index, 1)
			list.Ack(index, 2)
			clock.AfterFunc(time.Hour, func() {}).Stop()
		},
		func() {
			match, _ = list.Match(1)
			watermark, sessionLen, armed = list.Watermark(), session.Len(), clock.Armed()
		},
	)
	require.NoError(t, list.Close())
}
