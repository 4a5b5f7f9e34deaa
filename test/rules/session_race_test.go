package rules

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSession_AddRacingEndIsRejectedOrEnded(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var s *Session
	var errs [2]error
	var called [2]atomic.Int32
	var ended int
	add := func(i int) func() {
		return func() { errs[i] = l.Add(i, kit.MajorityOf3, func(Outcome[int]) { called[i].Add(1) }, InSession(s)) }
	}
	kit.Race(kit.Rounds(50_000), func() {
		s = new(Session)
		called[0].Store(0)
		called[1].Store(0)
	}, func() {
		parked := 0
		for i, err := range errs {
			if err == nil {
				parked++
				require.EqualValues(t, 1, called[i].Load())
			} else {
				require.ErrorIs(t, err, ErrSessionEnded)
				require.Zero(t, called[i].Load())
			}
		}
		require.Equal(t, parked, ended)
		require.Zero(t, l.Len())
		require.Zero(t, s.Len())
	}, add(0), add(1), func() { ended = s.End(nil) })
}

// A request is added to two sessions while one of them ends. Whether the request is rejected or
// ended, it must not remain in the other session.
func TestSession_AddRacingEndLeavesNothingInItsOtherSession(t *testing.T) {
	list := New[int](Options{ManualSweep: true, Capacity: 2})
	commits := NewWatermarkList(0, Options{ManualSweep: true, Capacity: 1})
	for name, add := range map[string]func(opts ...AddOption) error{
		"Add":               func(opts ...AddOption) error { return list.Add(1, kit.MajorityOf3, kit.Ignore[int], opts...) },
		"Join":              func(opts ...AddOption) error { return list.Join(2, kit.Ignore[int], opts...) },
		"WatermarkList.Add": func(opts ...AddOption) error { return commits.Add(1, kit.Ignore[int], opts...) },
	} {
		require.NoError(t, list.Add(2, kit.MajorityOf3, kit.Ignore[int]))
		var live, ending *Session
		var err error
		var ended int
		first, second := alignRacers(
			func() { err = add(InSession(live), InSession(ending)) }, func() { ended = ending.End(nil) })
		kit.Race(kit.Rounds(20_000), func() { live, ending = new(Session), new(Session) }, func() {
			if err != nil {
				require.ErrorIs(t, err, ErrSessionEnded, name)
			}
			require.Equal(t, err == nil, ended == 1,
				"%s: the request must be either rejected or ended: error %v, ended %d", name, err, ended)
			require.Zero(t, live.Len()+ending.Len()+commits.Len(), name)
			require.Equal(t, 1, list.Len(), name)
		}, first, second)
		require.Equal(t, 1, list.FailAll(nil))
		kit.CheckCounters(t, list)
		kit.CheckCounters(t, commits)
	}
}

func TestSession_EndRacingAnAckRunsEachCallbackOnce(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var s *Session
	var called atomic.Int32
	var bySession int
	var byAck AckResult
	kit.Race(kit.Rounds(50_000), func() {
		s = new(Session)
		called.Store(0)
		for i := range 3 {
			require.NoError(t, l.Add(i, Majority(1), func(Outcome[int]) { called.Add(1) }, InSession(s)))
		}
	}, func() {
		require.EqualValues(t, 3, called.Load())
		require.Equal(t, byAck == AckDecided, bySession == 2, "%d ended with the session, the ack was %v", bySession, byAck)
		require.Zero(t, s.Len())
		require.Zero(t, l.Len())
	}, func() { bySession = s.End(nil) }, func() { byAck = l.Ack(1, 1) })
	kit.CheckCounters(t, l)
}

func TestSession_ConcurrentEndsOfTwoSessionsEndASharedRequestOnce(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var a, b *Session
	var called atomic.Int32
	var byA, byB, lenDuringRace int
	first, second := alignRacers(func() { byA = a.End(nil) }, func() { byB = b.End(nil) })
	kit.Race(kit.Rounds(20_000), func() {
		a, b = new(Session), new(Session)
		called.Store(0)
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { called.Add(1) }, InSession(a), InSession(b)))
		require.NoError(t, l.Add(2, kit.MajorityOf3, func(Outcome[int]) { called.Add(1) }, InSession(b), InSession(a)))
	}, func() {
		require.EqualValues(t, 2, called.Load())
		require.Equal(t, 2, byA+byB)
		require.LessOrEqual(t, lenDuringRace, 4)
		require.Zero(t, a.Len()+b.Len())
		require.Zero(t, l.Len())
		kit.CheckInvariants(t, a)
		kit.CheckInvariants(t, b)
	}, first, second, func() { lenDuringRace = a.Len() + b.Len() })
	kit.CheckCounters(t, l)
}

// A request enters its sessions one at a time. The last session ends after the request has entered
// the first. The request must then leave the first session again, and release its capacity.
func TestSession_EndDuringAnAddToManySessionsRejectsOrEndsTheRequest(t *testing.T) {
	type park func(l eitherList, done Callback[int], opts []AddOption) error
	add := func(l eitherList, done Callback[int], opts []AddOption) error { return l.add(12, done, opts...) }
	join := func(l eitherList, done Callback[int], opts []AddOption) error {
		return l.(keyedList).Join(11, done, opts...)
	}
	for name, c := range map[string]struct {
		kind *listKind
		park park
	}{"Add": {keyedKind, add}, "Join": {keyedKind, join}, "Add to a WatermarkList": {indexedKind, add}} {
		l := c.kind.newList(Options{ManualSweep: true, Capacity: 2, Shards: quick.FullOrShort(128, 4)})
		require.NoError(t, l.add(11, kit.Ignore))
		var sessions []Session
		var opts []AddOption
		var err error
		var called atomic.Int32
		var returned atomic.Bool
		ended, rejected := 0, 0
		kit.Race(kit.Rounds(10_000), func() {
			sessions, opts = make([]Session, quick.FullOrShort(500, 20)), opts[:0]
			for i := range sessions {
				opts = append(opts, InSession(&sessions[i]))
			}
			called.Store(0)
			returned.Store(false)
		}, func() {
			if err != nil {
				rejected++
				require.ErrorIs(t, err, ErrSessionEnded, name)
			}
			require.Equal(t, err == nil, ended == 1, name)
			require.EqualValues(t, ended, called.Load(), name)
			require.Zero(t, sessions[0].Len(), name)
			require.Equal(t, 1, l.Len(), name)
			kit.CheckCounters(t, l)
		}, func() {
			err = c.park(l, func(Outcome[int]) { called.Add(1) }, opts)
			returned.Store(true)
		}, func() {
			// Wait until the request has entered the first session.
			for sessions[0].Len() == 0 && !returned.Load() {
				runtime.Gosched()
			}
			ended = sessions[len(sessions)-1].End(kit.ErrTest)
		})
		t.Logf("%s: %d requests were rejected while entering their sessions", name, rejected)
		require.NoError(t, l.Close())
	}
}

// An ack ends a request that Session.End has just taken out of its session. If the next request
// reused that request's memory immediately, End would end the wrong request.
func TestSession_EndRacingAnAckDoesNotEndTheNextRequest(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	var ending *Session
	var other Session
	kit.Race(kit.Rounds(20_000), func() {
		ending = new(Session)
		require.NoError(t, l.Add(1, All(1), kit.Ignore, InSession(ending)))
	}, func() {
		require.Equal(t, 1, other.Len())
		require.True(t, l.Complete(2, nil))
	},
		func() { ending.End(nil) },
		func() { l.Ack(1, 1); assert.NoError(t, l.Add(2, All(1), kit.Ignore, InSession(&other))) },
	)
	kit.CheckCounters(t, l)
}

// Two goroutines learn of a new leader. Each ends the term's session, and then commits the new
// leader's entries. If either End returned early, a proposal of the old term would succeed.
func TestSession_NeitherOfTwoConcurrentEndsReturnsWhileARequestIsParked(t *testing.T) {
	const proposals = 50
	var (
		commits *WatermarkList[int]
		term    *Session
	)
	stepDownAndApply := func() {
		term.End(kit.ErrTest)
		commits.Advance(proposals)
	}
	kit.Race(kit.Rounds(2000), func() {
		commits, term = NewWatermarkList(0, Options{Timeout: Forever}), new(Session)
		for index := range proposals {
			require.NoError(t, commits.Add(index+1, kit.Ignore[int], InSession(term)))
		}
	}, func() {
		require.EqualValues(t, proposals, commits.Stats().SessionEnded)
	}, stepDownAndApply, stepDownAndApply)
}
