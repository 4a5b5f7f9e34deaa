package rules

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestSession_EndEndsItsRequestsAndFreesTheirCapacity(t *testing.T) {
	var outs kit.Recorder[int]
	var s Session
	l := New[int](Options{Timeout: time.Hour, Capacity: 60})
	defer l.Close()
	for i := range 50 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, outs.Record, InSession(&s)))
	}
	for i := range 10 {
		require.NoError(t, l.Add(100+i, kit.MajorityOf3, outs.Record))
	}
	require.Equal(t, 50, s.Len())
	require.ErrorIs(t, l.Add(999, kit.MajorityOf3, kit.Ignore), ErrFull)

	require.Equal(t, 50, s.End(kit.ErrTest))

	require.Zero(t, s.Len())
	require.Equal(t, 10, l.Len())
	for _, out := range outs.Take() {
		require.Less(t, out.Key, 50)
		require.Equal(t, EndSession, out.End)
		require.ErrorIs(t, out.Err, ErrSessionEnded)
		require.ErrorIs(t, out.Err, kit.ErrTest)
		require.NotErrorIs(t, out.Err, ErrNotParked)
	}
	kit.RequireFreeCapacity(t, l, 50)
	require.EqualValues(t, 50, l.Stats().SessionEnded)
}

func TestSession_SecondEndKeepsTheFirstCause(t *testing.T) {
	first, second := errors.New("first"), errors.New("second")
	for _, cause := range []error{first, nil} {
		want := cause
		if cause == nil {
			want = ErrNoReason
		}
		var s Session
		l := New[int](Options{Timeout: time.Hour})
		require.Zero(t, s.End(cause))
		require.Zero(t, s.End(second))
		err := l.Add(1, kit.MajorityOf3, func(Outcome[int]) { t.Error("the callback of a rejected request ran") }, InSession(&s))
		require.ErrorIs(t, err, ErrNotParked)
		require.ErrorIs(t, err, ErrSessionEnded)
		require.ErrorIs(t, err, want)
		require.NotErrorIs(t, err, second)
		out, err := l.Wait(t.Context(), 1, kit.MajorityOf3, func() error { t.Error("a rejected Wait called send"); return nil }, InSession(&s))
		require.ErrorIs(t, err, ErrSessionEnded)
		require.Zero(t, out.End)
		require.Zero(t, s.Len())
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, InSession(nil)),
			"the list must still accept requests outside the session")
		require.NoError(t, l.Close())
	}
}

func TestSession_RequestLeavesTheSessionHoweverItEnds(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndSession {
			continue
		}
		var outs kit.Recorder[string]
		f := kit.NewKeyedFixture(Options{})
		require.NoError(t, f.Add("neighbour", External(), kit.Ignore, InSession(f.Session), Timeout(10*time.Hour)))
		f.Park(t, "k", func(out Outcome[string]) {
			require.NotContains(t, []int{2}, f.Session.Len(),
				"the request must leave the session before its callback runs")
			outs.Record(out)
		})
		require.Equal(t, 2, f.Session.Len())
		ending.Run(f, "k")
		require.Equal(t, ending.End, outs.TakeOne(t).End)
		left := f.Len()
		require.Equal(t, left, f.Session.Len(), ending.Name)
		require.Equal(t, left, f.Session.End(nil), ending.Name)
		require.Empty(t, outs.Take())
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestSession_EndDoesNotAffectKeysReusedInAnotherSession(t *testing.T) {
	var outs kit.Recorder[int]
	oldConn, newConn := new(Session), new(Session)
	l := New[int](Options{Timeout: time.Hour})
	for i := range 20 {
		require.NoError(t, l.Add(i, kit.MajorityOf3, outs.Record, InSession(oldConn)))
	}
	for i := range 20 { // The client reconnects before the session of its old connection has ended.
		require.NoError(t, l.Add(100+i, kit.MajorityOf3, outs.Record, InSession(newConn)))
	}
	for i := range 10 { // Some old requests complete, and the new connection reuses their keys.
		l.Complete(i, nil)
		require.NoError(t, l.Add(i, kit.MajorityOf3, outs.Record, InSession(newConn)))
	}
	outs.Take()
	require.Equal(t, 10, oldConn.End(kit.ErrTest))
	for _, out := range outs.Take() {
		require.GreaterOrEqual(t, out.Key, 10)
		require.Less(t, out.Key, 20)
	}
	require.Equal(t, 30, newConn.Len())
	require.Equal(t, 30, l.Len())
	require.Equal(t, 30, newConn.End(kit.ErrTest))
	kit.CheckCounters(t, l)
}

// A request is in the sessions of a connection and of a leader's term. Either may end first.
func TestInSession_FirstOfSeveralSessionsToEndEndsTheRequest(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		for first := range 2 {
			f := build(Options{})
			var outs kit.Recorder[int]
			conn, term := new(Session), new(Session)
			both := []AddOption{InSession(conn), InSession(nil), InSession(term), InSession(conn)}
			require.NoError(t, f.add(11, kit.Ignore, both...))
			require.NoError(t, f.add(12, func(out Outcome[int]) {
				require.Zero(t, conn.Len()+term.Len(), "the request must leave both sessions before its callback runs")
				outs.Record(out)
			}, both...))
			require.Equal(t, []int{2, 2}, []int{conn.Len(), term.Len()}, "a repeated InSession must count once")
			require.Equal(t, 1, f.reachUpTo(11))
			require.Equal(t, []int{1, 1}, []int{conn.Len(), term.Len()},
				"a request that succeeds must leave both sessions")

			ending, other := []*Session{conn, term}[first], []*Session{term, conn}[first]
			require.Equal(t, 1, ending.End(kit.ErrTest))
			require.Zero(t, other.Len(), "the request must also leave the other session")
			out := outs.TakeOne(t)
			require.Equal(t, EndSession, out.End)
			require.ErrorIs(t, out.Err, kit.ErrTest)
			require.ErrorIs(t, f.add(12, outs.Record, both...), kit.ErrTest)
			require.Zero(t, other.Len(), "a rejected request must not stay in the other session")
			require.Zero(t, other.End(errOther))

			// If several sessions have ended, the rejection has the cause of the one that comes
			// first among the options.
			var alive Session
			for i, opts := range [][]AddOption{both, {InSession(&alive), InSession(term), InSession(conn)}} {
				err := f.add(12, outs.Record, opts...)
				require.ErrorIs(t, err, ErrSessionEnded)
				require.Equal(t, i == first, errors.Is(err, kit.ErrTest), err)
				require.Equal(t, i != first, errors.Is(err, errOther), err)
			}
			require.Zero(t, alive.Len())
			require.Empty(t, outs.Take())
			f.checkIdle(t)
			require.NoError(t, f.Close())
		}
	})
}

func TestSession_EndClaimsRequestsOfAllListsBeforeRunningCallbacks(t *testing.T) {
	var s Session
	ints, names, commits := New[int](Options{Timeout: time.Hour}), New[string](Options{Timeout: time.Hour}), NewWatermarkList[int](0, Options{Timeout: time.Hour})
	called := map[string]int{}
	checkAllClaimed := func(key any) {
		called[fmt.Sprint(key)]++
		require.Zero(t, s.Len())
		require.Zero(t, ints.Len()+names.Len()+commits.Len())
		require.Equal(t, AckUnknown, ints.Ack(1, 1))
		require.Equal(t, AckUnknown, names.Ack("a", 1))
		require.Zero(t, commits.Advance(0))
	}
	for i := range 20 {
		require.NoError(t, ints.Add(i, Majority(1), func(out Outcome[int]) { checkAllClaimed(out.Key) }, InSession(&s)))
		require.NoError(t, names.Add(string(rune('a'+i)), Majority(1), func(out Outcome[string]) { checkAllClaimed(out.Key) }, InSession(&s)))
		require.NoError(t, commits.Add(100+i, func(out Outcome[int]) { checkAllClaimed(out.Key) }, InSession(&s)))
	}
	require.Equal(t, 60, s.Len())
	require.Equal(t, 60, s.End(nil))
	require.Len(t, called, 60)
	for key, n := range called {
		require.Equal(t, 1, n, key)
	}
	kit.CheckCounters(t, ints)
	kit.CheckCounters(t, names)
}

func TestSession_EndEndsEachRequestOnceAcrossManyLists(t *testing.T) {
	n := quick.FullOrShort(5000, 500)
	var s Session
	var called int
	lists := make([]*WatermarkList[int], n/10)
	for i := range lists {
		lists[i] = NewWatermarkList(0, Options{ManualSweep: true})
	}
	for i := range n {
		require.NoError(t, lists[i%len(lists)].Add(i+1, func(Outcome[int]) { called++ }, InSession(&s)))
	}
	require.Equal(t, n, s.End(nil))
	require.Equal(t, n, called)
	require.Zero(t, s.Len())
}

func TestSession_EndClaimsAllRequestsBeforeRunningCallbacks(t *testing.T) {
	n := quick.FullOrShort(200, 30)
	var s, next Session
	l := New[int](Options{Timeout: time.Hour})
	ended := map[int]int{}
	for i := range n {
		require.NoError(t, l.Add(i, Majority(1), func(out Outcome[int]) {
			ended[out.Key]++
			for j := range n {
				require.Equal(t, AckUnknown, l.Ack(j, 1),
					"every request must be claimed before the first callback runs")
			}
			require.ErrorIs(t, l.Add(out.Key, Majority(1), kit.Ignore, InSession(&s)), ErrSessionEnded)
			require.NoError(t, l.Add(1000+out.Key, Majority(1), kit.Ignore, InSession(&next)))
			require.Zero(t, s.End(kit.ErrTest))
		}, InSession(&s)))
	}
	require.Equal(t, n, s.End(nil))
	require.Len(t, ended, n)
	require.Equal(t, n, next.Len())
	require.Equal(t, n, next.End(nil))
}

// Each callback blocks until the Waits of all three lists have returned. End would deadlock if it
// ran the callbacks of one list before it woke the Waits of the next.
func TestSession_EndWakesTheWaitsOfAllListsBeforeRunningCallbacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Session
		var woken sync.WaitGroup
		ints, names, commits := New[int](Options{}), New[string](Options{Executor: InOrder()}), NewWatermarkList(0, Options{})
		check := func(end End, err error) {
			assert.Equal(t, EndSession, end)
			assert.ErrorIs(t, err, kit.ErrTest)
			woken.Done()
		}
		woken.Add(3)
		go func() {
			out, err := ints.Wait(t.Context(), 0, kit.MajorityOf3, nil, InSession(&s))
			check(out.End, err)
		}()
		go func() {
			out, err := names.Wait(t.Context(), "", kit.MajorityOf3, nil, InSession(&s))
			check(out.End, err)
		}()
		go func() { out, err := commits.Wait(t.Context(), 1, InSession(&s)); check(out.End, err) }()
		synctest.Wait()
		for i := range 20 {
			require.NoError(t, ints.Add(1+i, kit.MajorityOf3, func(Outcome[int]) { woken.Wait() }, InSession(&s)))
			require.NoError(t, names.Add(string(rune('a'+i)), kit.MajorityOf3, func(Outcome[string]) { woken.Wait() }, InSession(&s)))
			require.NoError(t, commits.Add(1+i, func(Outcome[int]) { woken.Wait() }, InSession(&s)))
		}
		require.Equal(t, 63, s.End(kit.ErrTest))
		require.NoError(t, errors.Join(ints.Close(), names.Close(), commits.Close()))
		<-names.Done()
	})
}

// Two lists are shutting down, and the last request of each is in the same session.
func TestSession_EndUnblocksTheShutdownOfTwoLists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Session
		lists := [2]*WaitingList[int]{New[int](Options{}), New[int](Options{})}
		errs := make(chan error, len(lists))
		for _, l := range lists {
			require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, InSession(&s)))
			go func() { errs <- l.Shutdown(context.Background()) }()
		}
		synctest.Wait()
		require.Equal(t, 2, s.End(nil))
		for _, l := range lists {
			require.NoError(t, <-errs)
			<-l.Done()
		}
	})
}
