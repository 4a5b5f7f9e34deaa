package rules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// The client retries on a new connection, and then the old one ends.
func TestRetries_TheNewConnectionGetsTheResult(t *testing.T) {
	var j eventLog
	s := kit.NewKeyedFixture(Options{})
	before, after := new(Session), new(Session)
	require.NoError(t, s.Add("request", kit.MajorityOf3, j.callback("before"), InSession(before)))
	require.ErrorIs(t, s.Add("request", kit.MajorityOf3, kit.Ignore, InSession(after)), ErrDuplicateKey)
	require.NoError(t, s.Join("request", j.callback("after"), InSession(after)))
	require.NoError(t, s.Join("request", j.callback("again"), InSession(after)))
	s.Ack("request", 1)
	require.Equal(t, 1, before.End(kit.ErrTest))
	require.Equal(t, AckDecided, s.Ack("request", 2), "its answers were kept")
	require.Equal(t, []string{"before: session ended", "after: reached", "again: reached"}, j.take())
	require.NoError(t, s.Add("request", kit.MajorityOf3, j.callback("1"), InSession(after)))
	require.ErrorIs(t, s.Join("request", kit.Ignore, InSession(after), InSession(before)), ErrSessionEnded)
	require.NoError(t, s.Join("request", j.callback("2"), InSession(after), InSession(after)))
	require.Equal(t, 2, after.End(kit.ErrTest), "one session may hold several waiters of an entry")
	require.False(t, s.Has("request"))
}

// Waits are woken first, wherever they stand, and then the callbacks are called in order of joining.
func TestJoin_WaitsFirstThenCallbacksInOrderOfJoining(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, executor := range []func(func()){nil, func(run func()) { run() }} {
			var j eventLog
			var waits []*waitResult
			s := kit.NewKeyedFixture(Options{Executor: executor})
			done := func(name string) Callback[string] {
				return func(out Outcome[string]) {
					for _, w := range waits {
						<-w.returned
					}
					require.Equal(t, "k", out.Key)
					j.callback(name)(out)
				}
			}
			s.Park(t, "k", done("add"))
			in := InSession(s.Session)
			require.NoError(t, s.Join("k", done("1"), in))
			waits = append(waits, startWait(s, t.Context(), "k", kit.MajorityOf3, nil, OrJoin(), in))
			require.NoError(t, s.Join("k", done("2"), in))
			waits = append(waits, startWait(s, t.Context(), "k", External(), nil, OrJoin(), in))
			require.NoError(t, s.Join("k", done("3"), in))
			requireGauges(t, s.WaitingList, 6, 0, 0)
			kit.CheckCounters(t, s.WaitingList)
			over := make(chan struct{})
			go func() { defer close(over); ending.Run(s, "k") }()
			<-over
			for _, w := range waits {
				require.Equal(t, ending.End, w.out.End)
				require.Equal(t, w.err, w.out.Err)
			}
			lines := j.take()
			if ending.End == EndSession { // each leaves by itself, and no order is promised
				slices.Sort(lines)
				lines = append(lines[3:], lines[:3]...)
			}
			for i, name := range []string{"add", "1", "2", "3"} {
				require.Equal(t, name+": "+ending.End.String(), lines[i], ending.Name)
			}
			st := s.Stats()
			require.Equal(t, [3]uint64{6, 5, 6}, [3]uint64{st.Added, st.Joined, kit.EndedAs(st, ending.End)}, ending.Name)
			requireGauges(t, s.WaitingList, 0, 0, 0)
			require.Zero(t, s.Session.Len())
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

func TestJoin_CountsWaitersAndShowsOneEntry(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	since := map[string]time.Time{}
	join := func(name string) {
		done := func(out Outcome[string]) { since[name] = out.Since }
		if s.Has("k") {
			require.NoError(t, s.Join("k", done))
		} else {
			require.NoError(t, s.Add("k", kit.MajorityOf3, done, Note("note")))
		}
		s.Clock.Advance(time.Second)
	}
	for _, end := range []func() int{
		func() int { return s.FailAll(kit.ErrTest) },
		func() int {
			asked := 0
			return s.FailFunc(func(string) bool { asked++; require.Equal(t, 1, asked); return true }, kit.ErrTest)
		},
		func() int { s.Clock.Advance(7 * time.Second); return 3 },
		func() int { s.PeerDown(1, nil); n := s.PeerDown(2, nil); s.PeerUp(1); s.PeerUp(2); return n },
		func() int { s.Ack("k", 1); return s.AckBatch([]string{"k", "k"}, 2) },
		func() int { require.True(t, s.Complete("k", nil)); return 3 },
		func() int { require.ErrorContains(t, s.Shutdown(canceledContext()), "gave back 3 parked"); return 3 },
	} {
		start := s.Clock.Now()
		join("add")
		join("first")
		join("second")
		p, _ := s.Get("k")
		require.Equal(t, start, p.Since)
		require.Equal(t, start.Add(10*time.Second), p.Deadline)
		require.Equal(t, []Parked[string]{p}, slices.Collect(s.All()))
		require.Equal(t, []Parked[string]{p}, s.Oldest(9))
		requireGauges(t, s.WaitingList, 3, 0, 0)
		require.Equal(t, 3, end())
		require.Equal(t, map[string]time.Time{"add": start, "first": start.Add(time.Second), "second": start.Add(2 * time.Second)}, since)
		clear(since)
		kit.CheckCounters(t, s.WaitingList)
	}
	st := s.Stats()
	require.Equal(t, [2]uint64{21, 14}, [2]uint64{st.Added, st.Joined})
}

func TestJoin_RefusalsInTheirOrder(t *testing.T) {
	s := kit.NewKeyedFixture(Options{Capacity: 1})
	ended := new(Session)
	ended.End(kit.ErrTest)
	for name, option := range map[string]AddOption{"Timeout": Timeout(time.Second), "Note": Note(1), "OrJoin": OrJoin(),
		"OnSettled": OnSettled(1, func(Tally) {}), "Remind": Remind(1, func(Tally) time.Duration { return 0 })} {
		err := s.Join("k", kit.Ignore, option, InSession(ended))
		require.ErrorIs(t, err, ErrInvalidOption)
		require.ErrorContains(t, err, name)
		require.ErrorIs(t, s.Join("k", nil, option), ErrNilCallback)
	}
	check := func(want error, opts ...AddOption) {
		t.Helper()
		err := s.Join("k", func(Outcome[string]) { t.Error("called") }, opts...)
		require.ErrorIs(t, err, want)
		require.ErrorIs(t, err, ErrNotParked)
		require.Zero(t, s.Session.Len())
		kit.CheckCounters(t, s.WaitingList)
	}
	check(ErrSessionEnded, InSession(s.Session), InSession(ended))
	check(kit.ErrTest, InSession(ended))
	check(ErrUnknownKey, InSession(s.Session))
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
	check(ErrSessionEnded, InSession(s.Session), InSession(ended))
	check(ErrFull, InSession(s.Session))
	s.Complete("k", nil)
	check(ErrDuplicateKey, InSession(s.Session)) // it settles, and the list is full
	require.NoError(t, s.Close())
	check(ErrClosed, InSession(ended))
	require.EqualValues(t, 10+7, s.Stats().Refused)
	require.Zero(t, s.Stats().Joined)
}

// A waiter leaves early, and the others stay; the entry ends with the last.
func TestJoin_WhoLeavesEarlyEndsNothingForTheOthers(t *testing.T) {
	for _, firstIsAWait := range []bool{false, true} {
		for _, order := range [][]int{{0, 1, 2, 3}, {3, 2, 1, 0}, {1, 0, 3, 2}, {2, 3, 0, 1}} {
			var j eventLog
			s := kit.NewKeyedFixture(Options{Capacity: 4, Timeout: Forever})
			sessions := make([]Session, 4)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var waits [4]*waitResult
			if firstIsAWait {
				waits[0] = startWait(s, ctx, "k", kit.MajorityOf3, nil, Note("note"), InSession(&sessions[0]))
			} else {
				require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("0"), Note("note"), InSession(&sessions[0])))
			}
			s.Clock.Advance(time.Second)
			require.NoError(t, s.Join("k", j.callback("1"), InSession(&sessions[1])))
			waits[2] = startWait(s, ctx, "k", kit.MajorityOf3, nil, OrJoin(), InSession(&sessions[2]))
			require.NoError(t, s.Join("k", j.callback("3"), InSession(&sessions[3])))
			require.ErrorIs(t, s.Join("k", j.callback("4")), ErrFull)
			s.AckWith("k", 1, "one")
			for n, i := range order {
				p, found := s.Get("k")
				require.True(t, found)
				require.Equal(t, "note", p.Note)
				require.Equal(t, kit.StartTime, p.Since)
				require.Equal(t, 4-n, s.Len())
				require.Equal(t, 1, sessions[i].End(kit.ErrTest))
				if waits[i] != nil {
					<-waits[i].returned
					require.ErrorIs(t, waits[i].err, kit.ErrTest)
					require.Equal(t, EndSession, waits[i].out.End)
					require.Len(t, slices.Collect(waits[i].out.Tally.Acked()), 1)
				} else {
					require.Equal(t, []string{fmt.Sprintf("%d: session ended", i)}, j.take())
				}
				kit.CheckCounters(t, s.WaitingList)
			}
			require.False(t, s.Has("k"))
			require.Equal(t, AckUnknown, s.Ack("k", 2))
			require.EqualValues(t, 4, s.Stats().SessionEnded)
			require.NoError(t, s.Close())
			require.Empty(t, j.take())
		}
	}
}

func TestJoin_ContextsEndTheirOwnWaiterOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{Timeout: time.Hour})
		type result struct {
			out Outcome[int]
			err error
		}
		results := make([]result, 6)
		var all sync.WaitGroup
		sent := 0
		for i := range results {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i+1)*time.Second)
				defer cancel()
				results[i].out, results[i].err = l.Wait(ctx, 1, kit.MajorityOf3, func() error { sent++; return nil }, OrJoin())
			})
			synctest.Wait()
		}
		p, _ := l.Get(1)
		require.Equal(t, p.Since.Add(time.Hour), p.Deadline, "with OrJoin no ctx is the entry's deadline")
		require.Equal(t, 1, sent)
		time.Sleep(3*time.Second + time.Millisecond)
		synctest.Wait()
		require.Equal(t, 3, l.Len())
		require.True(t, l.Complete(1, "value"))
		all.Wait()
		for i, r := range results {
			if i < 3 {
				require.Equal(t, EndCanceled, r.out.End)
				require.ErrorIs(t, r.err, context.DeadlineExceeded)
				continue
			}
			require.NoError(t, r.err)
			require.Equal(t, "value", r.out.Value)
		}
		require.EqualValues(t, 3, l.Stats().Canceled)
		require.EqualValues(t, 5, l.Stats().Joined)
		kit.CheckCounters(t, l)
		require.NoError(t, l.Close())
	})
}

func TestJoin_OrderOutlastsThoseWhoLeave(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	var called []int
	order, sessions := rand.New(rand.NewPCG(kit.Seed(t), 0)).Perm(1000), make([]Session, 1000)
	left := map[int]bool{}
	require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore))
	for i := range sessions {
		require.NoError(t, s.Join("k", func(Outcome[string]) { called = append(called, i) }, InSession(&sessions[i])))
		if i%3 == 0 { // one of those that have joined so far
			if who := order[i/3] % (i + 1); !left[who] {
				left[who] = true
				require.Equal(t, 1, sessions[who].End(nil))
			}
		}
	}
	kit.CheckCounters(t, s.WaitingList)
	for _, who := range order[:900] {
		require.Equal(t, left[who], sessions[who].End(nil) == 0)
		left[who] = true
	}
	kit.CheckCounters(t, s.WaitingList)
	require.Len(t, called, len(left))
	called = nil
	require.True(t, s.Complete("k", nil))
	require.Len(t, called, 1000-len(left))
	require.IsIncreasing(t, called)
	require.EqualValues(t, len(left), s.Stats().SessionEnded)
	kit.CheckCounters(t, s.WaitingList)
}

// The ctx of the first Wait was the entry's only deadline. When it leaves others behind they get another.
func TestJoin_FirstWaitLeavesADeadlineBehind(t *testing.T) {
	for _, timeout := range []time.Duration{10 * time.Second, Forever} {
		for _, extended := range []bool{false, true} {
			for _, leave := range []string{"ctx", "session"} {
				var j eventLog
				s := kit.NewKeyedFixture(Options{Timeout: timeout})
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				first := startWait(s, ctx, "k", kit.MajorityOf3, nil, InSession(s.Session))
				p, _ := s.Get("k")
				require.Equal(t, kit.StartTime.Add(Forever), p.Deadline)
				s.Clock.Advance(time.Hour)
				require.NoError(t, s.Join("k", j.callback("joined")))
				want := s.Clock.Now().Add(timeout)
				if extended {
					require.True(t, s.Extend("k", time.Minute))
					want = s.Clock.Now().Add(time.Minute)
				} else if timeout != Forever {
					s.Clock.Advance(time.Minute)
					want = s.Clock.Now().Add(timeout)
				}
				if leave == "ctx" {
					cancel()
				} else {
					s.Session.End(nil)
				}
				<-first.returned
				p, _ = s.Get("k")
				if timeout == Forever && !extended {
					require.Equal(t, kit.StartTime.Add(Forever), p.Deadline)
					s.Clock.Advance(100 * time.Hour)
					require.Empty(t, j.take())
					s.Complete("k", nil)
					continue
				}
				require.Equal(t, want, p.Deadline)
				kit.CheckCounters(t, s.WaitingList)
				s.Clock.Advance(want.Sub(s.Clock.Now()) - 1)
				require.Empty(t, j.take())
				s.Clock.Advance(1)
				require.Equal(t, []string{"joined: timed out"}, j.take())
			}
		}
	}
}

func TestJoin_FailingSendEndsItForAll(t *testing.T) {
	for _, how := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, firstHasLeft := range []bool{false, true} {
			var j eventLog
			var joined *waitResult
			want := error(kit.ErrTest)
			if how != kit.Returns {
				want = ErrNoReason
			}
			s := kit.NewKeyedFixture(Options{})
			ended, _ := kit.TerminationOf(func() {
				out, err := s.Wait(t.Context(), "k", kit.MajorityOf3, func() error {
					require.NoError(t, s.Join("k", func(out Outcome[string]) {
						require.ErrorIs(t, out.Err, want)
						j.callback("joined")(out)
					}))
					joined = startWait(s, t.Context(), "k", kit.MajorityOf3, func() error { t.Error("sent twice"); return nil }, OrJoin())
					if firstHasLeft {
						require.Equal(t, 1, s.Session.End(nil))
						require.Equal(t, 2, s.Len())
					}
					how.Perform()
					return kit.ErrTest
				}, OrJoin(), InSession(s.Session), OnSettled(time.Hour, j.onSettled))
				require.Equal(t, map[bool]End{false: EndSendFailed, true: EndSession}[firstHasLeft], out.End)
				require.Equal(t, out.Err, err)
			})
			require.Equal(t, how, ended)
			<-joined.returned
			require.Equal(t, EndSendFailed, joined.out.End)
			require.ErrorIs(t, joined.err, want)
			require.Equal(t, []string{"joined: send failed"}, j.take())
			requireGauges(t, s.WaitingList, 0, 1, 0)
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

func TestJoinBesideTheEndIsToldOrRefused(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var told atomic.Int32
	var err error
	note := func(Outcome[int]) { told.Add(1) }
	first, second := alignRacers(func() { list.Ack(1, 2) }, func() { err = list.Join(1, note) })
	kit.Race(kit.Rounds(20_000), func() {
		told.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, note))
		list.Ack(1, 1)
	}, func() {
		if err != nil {
			require.ErrorIs(t, err, ErrUnknownKey)
		}
		require.Equal(t, err == nil, told.Load() == 2, "%d were told; the Join: %v", told.Load(), err)
		require.Zero(t, list.Len())
	}, first, second)
	kit.CheckCounters(t, list)
}

// The last ack, two sessions and a ctx meet, and one more joins or begins anew.
func TestJoin_EachWaiterOnceWhoeverEndsIt(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1, Capacity: 5})
	var called [4]atomic.Int32
	note := func(i int) Callback[int] { return func(Outcome[int]) { called[i].Add(1) } }
	var a, b *Session
	var late error
	var wait Outcome[int]
	var ctx context.Context
	var cancel context.CancelFunc
	kit.Race(kit.Rounds(20_000), func() {
		a, b = new(Session), new(Session)
		ctx, cancel = context.WithCancel(context.Background())
		for i := range called {
			called[i].Store(0)
		}
		require.NoError(t, l.Add(1, All(1), note(0), InSession(a)))
		require.NoError(t, l.Join(1, note(1), InSession(b)))
		require.NoError(t, l.Join(1, note(2), InSession(b), InSession(a)))
	}, func() {
		l.FailAll(kit.ErrTest)
		for i := range 3 {
			require.EqualValues(t, 1, called[i].Load(), "waiter %d", i)
		}
		require.Equal(t, late == nil, called[3].Load() == 1, "%v", late)
		if wait.End == 0 { // it came too late, or it would have been parked
			require.ErrorIs(t, wait.Err, context.Canceled)
		}
		require.Zero(t, a.Len()+b.Len())
		requireGauges(t, l, 0, 0, 0)
		kit.CheckCounters(t, l)
	},
		func() { a.End(nil); cancel() },
		func() { b.End(nil) },
		func() { l.Ack(1, 1) },
		func() { late = l.Join(1, note(3)) },
		func() { wait, _ = l.Wait(ctx, 1, All(1, 2), nil, OrJoin()) },
	)
	require.NoError(t, l.Close())
}
