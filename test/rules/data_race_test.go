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

// inPairs makes every two calls at once, each beside itself as well. That is for the race detector: it sees what no lock
// guards, even if the two do not meet closely.
func inPairs(prepare func(), calls ...func()) {
	round, n := 0, len(calls)
	kit.Race(quick.FullOrShort(3_000, 2*n*n), func() { round++; prepare() }, func() {},
		func() { calls[round%n]() }, func() { calls[round/n%n]() })
}

func TestEveryTwoCallsOfAWaitingListAtOnce(t *testing.T) {
	list, _ := newManualSweepList(Options{Shards: 1})
	var session *Session
	inPairs(func() {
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

func TestEveryTwoCallsOfASessionAtOnce(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var session *Session
	inPairs(func() {
		list.FailAll(nil)
		session = new(Session)
		require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int]))
	},
		func() { _ = list.Add(2, kit.MajorityOf3, kit.Ignore[int], InSession(session)) },
		func() { _ = list.Add(1, kit.MajorityOf3, kit.Ignore[int], InSession(session)) }, // is refused
		func() { _ = list.Join(1, kit.Ignore[int], InSession(session)) },
		func() { session.End(nil) },
		func() { session.Len() },
	)
	kit.CheckCounters(t, list)
}

func TestEveryTwoCallsOfAWatermarkListAtOnce(t *testing.T) {
	var list *WatermarkList[int]
	inPairs(func() {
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

func TestEveryTwoCallsOfAFakeClockAtOnce(t *testing.T) {
	over, cancel := context.WithCancel(t.Context())
	cancel()
	var clock *FakeClock
	var timer Timer
	inPairs(func() {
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
		func() { _ = clock.WaitArmed(over, 9) },
	)
}

// What tells how things stand may be asked while they change.
func TestLookingOnWhileOthersWrite(t *testing.T) {
	clock := NewFakeClock(kit.StartTime)
	list := NewWatermarkList(0, Options{Clock: clock})
	_, err := list.SetQuorum(kit.MajorityOf3, nil)
	require.NoError(t, err)
	var session Session
	index := 0
	var match, mark, held, armed int
	kit.Race(kit.Rounds(20_000), func() { index++ }, func() {
		require.Contains(t, []int{index - 1, index}, match)
		require.Contains(t, []int{index - 1, index}, mark)
		require.Contains(t, []int{0, 1}, held)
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
			mark, held, armed = list.Watermark(), session.Len(), clock.Armed()
		},
	)
	require.NoError(t, list.Close())
}
