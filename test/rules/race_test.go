package rules

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// These races have windows of a few nanoseconds, which random operations rarely meet: two calls at a time, again and
// again.

// closely makes two racers meet more closely than the barrier alone, each a little earlier or later every time.
func closely(a, b func()) (func(), func()) {
	var arrived, idle atomic.Int64
	patience := Sized(10_000, 300)
	meet := func(racer func(), early int64) func() {
		return func() {
			n := arrived.Add(1)
			for spins := 0; arrived.Load() < n+n%2 && spins < patience; spins++ {
			}
			for range max(0, early*(n/2%128-64)) {
				idle.Load()
			}
			racer()
		}
	}
	return meet(a, 1), meet(b, -1)
}

func TestLastPlaceIsTakenByOneOfTwo(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 1})
	var accepted atomic.Int32
	add := func(key int) func() {
		return func() {
			if list.Add(key, OfThree, Ignore[int]) == nil {
				accepted.Add(1)
			}
		}
	}
	first, second := closely(add(1), add(2))
	Collide(Rounds(40_000), func() { accepted.Store(0) }, func() {
		require.EqualValues(t, 1, accepted.Load(), "accepted, with one place free")
		require.Equal(t, 1, list.FailAll(nil))
	}, first, second)
	Audit(t, list)
}

func TestRunCalledByTwoGoroutinesCallsOnce(t *testing.T) {
	var run func()
	list := New[int](Options{ManualSweep: true, Executor: func(r func()) { run = r }})
	var calls atomic.Int32
	first, second := closely(func() { run() }, func() { run() })
	Collide(Rounds(100_000), func() {
		calls.Store(0)
		require.NoError(t, list.Add(1, OfThree, func(Outcome[int]) { calls.Add(1) }))
		require.True(t, list.Fail(1, nil))
	}, func() {
		require.EqualValues(t, 1, calls.Load())
	}, first, second)
	require.Zero(t, list.Stats().Running)
}

// A mover that finds the queue being drained leaves its completions there: nobody must have looked for the last time.
func TestCompletionIsNotLeftInTheQueue(t *testing.T) {
	list := NewWatermarkList(0, Options{ManualSweep: true})
	index := 0
	var calls atomic.Int32
	first, second := closely(func() { list.Advance(index + 1) }, func() { list.Advance(index + 2) })
	Collide(Rounds(40_000), func() {
		calls.Store(0)
		for i := range 2 {
			require.NoError(t, list.Add(index+1+i, func(Outcome[int]) { calls.Add(1) }))
		}
	}, func() {
		require.EqualValues(t, 2, calls.Load())
		index += 2
	}, first, second)
	require.Zero(t, list.Stats().Running)
}

// When an entry ends, another moves into its slot: an answer on its way to the first must not reach the second.
func TestAnswerToAnEntryThatEndsReachesNobodyElse(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Shards: 1})
	one := AtLeast(1, 1, 2)
	var acked AckResult
	var failed bool
	first, second := closely(func() { acked = list.Ack(1, 1) }, func() { failed = list.Fail(1, nil) })
	Collide(Rounds(40_000), func() {
		require.NoError(t, list.Add(1, one, Ignore[int]))
		require.NoError(t, list.Add(2, one, Ignore[int]))
	}, func() {
		require.True(t, failed && acked == AckUnknown || !failed && acked == AckDecided, "%v, %v", failed, acked)
		require.Equal(t, 1, list.Len())
		require.True(t, list.Fail(2, nil), "the other is still parked")
	}, first, second)
	Audit(t, list)
}

// After PeerUp has returned nothing ends in that peer's name any more, and what was not ended can still succeed.
func TestNackBesidePeerUpEndsOnlyWhatWasUnreachable(t *testing.T) {
	list := New[int](Options{ManualSweep: true})
	var nacked AckResult
	first, second := closely(func() { nacked = list.Nack(1, 2, nil) }, func() { list.PeerUp(1) })
	Collide(Rounds(20_000), func() {
		require.NoError(t, list.Add(1, OfThree, Ignore[int]))
		list.PeerDown(1, nil)
	}, func() {
		require.Equal(t, nacked == AckCounted, list.Len() == 1)
		if nacked == AckCounted {
			require.Equal(t, AckCounted, list.Ack(1, 3))
			require.Equal(t, AckDecided, list.Ack(1, 1))
		}
	}, first, second)
	Audit(t, list)
}

// An Add and the end of one of its sessions: it is refused and leaves nothing behind in the other, or it is ended.
func TestAddBesideTheEndOfASessionIsRefusedOrEnded(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 2})
	marks := NewWatermarkList(0, Options{ManualSweep: true, Capacity: 1})
	for name, add := range map[string]func(opts ...AddOption) error{
		"Add":  func(opts ...AddOption) error { return list.Add(1, OfThree, Ignore[int], opts...) },
		"Join": func(opts ...AddOption) error { return list.Join(2, Ignore[int], opts...) },
		"Mark": func(opts ...AddOption) error { return marks.Add(1, Ignore[int], opts...) },
	} {
		require.NoError(t, list.Add(2, OfThree, Ignore[int]))
		var stays, goes *Session
		var err error
		var ended int
		first, second := closely(
			func() { err = add(InSession(stays), InSession(goes)) }, func() { ended = goes.End(nil) })
		Collide(Rounds(20_000), func() { stays, goes = new(Session), new(Session) }, func() {
			if err != nil {
				require.ErrorIs(t, err, ErrSessionEnded, name)
			}
			require.Equal(t, err == nil, ended == 1, "%s: %v, %d", name, err, ended)
			require.Zero(t, stays.Len()+goes.Len()+marks.Len(), name)
			require.Equal(t, 1, list.Len(), name)
		}, first, second)
		require.Equal(t, 1, list.FailAll(nil))
		Audit(t, list)
		Audit(t, marks)
	}
}

func TestTwoPeersThatGoDownAtOnceAreBothDown(t *testing.T) {
	list, _ := manual(Options{Shards: 1})
	for peer := range PeerID(Sized(500, 50)) { // the more are down, the longer it takes
		list.PeerDown(1000+peer, ErrTest)
	}
	first, second := closely(func() { list.PeerDown(1, ErrTest) }, func() { list.PeerDown(2, ErrTest) })
	Collide(Rounds(10_000), func() {}, func() {
		require.ErrorIs(t, list.Add(1, OfThree, Ignore[int]), ErrUnreachable)
		list.PeerUp(1)
		list.PeerUp(2)
	}, first, second)
	Audit(t, list)
}
