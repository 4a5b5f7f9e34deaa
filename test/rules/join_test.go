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

// Each session stands for a connection. The client retries on a new connection, and then its old
// connection closes.
func TestJoin_RetryGetsTheResultAfterTheOriginalSessionEnds(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	before, after := new(Session), new(Session)
	require.NoError(t, f.Add("request", kit.MajorityOf3, events.callback("before"), InSession(before)))
	require.ErrorIs(t, f.Add("request", kit.MajorityOf3, kit.Ignore, InSession(after)), ErrDuplicateKey)
	require.NoError(t, f.Join("request", events.callback("after"), InSession(after)))
	require.NoError(t, f.Join("request", events.callback("again"), InSession(after)))
	f.Ack("request", 1)
	require.Equal(t, 1, before.End(kit.ErrTest))
	require.Equal(t, AckDecided, f.Ack("request", 2), "the earlier ack of peer 1 must still count")
	require.Equal(t, []string{"before: session ended", "after: reached", "again: reached"}, events.take())
	require.NoError(t, f.Add("request", kit.MajorityOf3, events.callback("1"), InSession(after)))
	require.ErrorIs(t, f.Join("request", kit.Ignore, InSession(after), InSession(before)), ErrSessionEnded)
	require.NoError(t, f.Join("request", events.callback("2"), InSession(after), InSession(after)))
	require.Equal(t, 2, after.End(kit.ErrTest), "the session must end both of its requests on the entry")
	require.False(t, f.Has("request"))
}

func TestJoin_WaitsAreWokenFirstAndThenCallbacksRunInArrivalOrder(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, executor := range []func(func()){nil, func(run func()) { run() }} {
			var events eventLog
			var waits []*waitResult
			f := kit.NewKeyedFixture(Options{Executor: executor})
			done := func(name string) Callback[string] {
				return func(out Outcome[string]) {
					for _, w := range waits {
						<-w.returned
					}
					require.Equal(t, "k", out.Key)
					events.callback(name)(out)
				}
			}
			f.Park(t, "k", done("add"))
			in := InSession(f.Session)
			require.NoError(t, f.Join("k", done("1"), in))
			waits = append(waits, startWait(f, t.Context(), "k", kit.MajorityOf3, nil, OrJoin(), in))
			require.NoError(t, f.Join("k", done("2"), in))
			waits = append(waits, startWait(f, t.Context(), "k", External(), nil, OrJoin(), in))
			require.NoError(t, f.Join("k", done("3"), in))
			requireGauges(t, f.WaitingList, 6, 0, 0)
			kit.CheckCounters(t, f.WaitingList)
			finished := make(chan struct{})
			go func() { defer close(finished); ending.Run(f, "k") }()
			<-finished
			for _, w := range waits {
				require.Equal(t, ending.End, w.out.End)
				require.Equal(t, w.err, w.out.Err)
			}
			lines := events.take()
			if ending.End == EndSession { // Session.End ends its requests in no particular order
				slices.Sort(lines)
				lines = append(lines[3:], lines[:3]...)
			}
			for i, name := range []string{"add", "1", "2", "3"} {
				require.Equal(t, name+": "+ending.End.String(), lines[i], ending.Name)
			}
			st := f.Stats()
			require.Equal(t, [3]uint64{6, 5, 6}, [3]uint64{st.Added, st.Joined, kit.EndedAs(st, ending.End)}, ending.Name)
			requireGauges(t, f.WaitingList, 0, 0, 0)
			require.Zero(t, f.Session.Len())
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

func TestJoin_CountsAsARequestButAddsNoEntryToSnapshots(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	since := map[string]time.Time{}
	join := func(name string) {
		done := func(out Outcome[string]) { since[name] = out.Since }
		if f.Has("k") {
			require.NoError(t, f.Join("k", done))
		} else {
			require.NoError(t, f.Add("k", kit.MajorityOf3, done, Note("note")))
		}
		f.Clock.Advance(time.Second)
	}
	for _, end := range []func() int{
		func() int { return f.FailAll(kit.ErrTest) },
		func() int {
			matchCalls := 0
			return f.FailFunc(func(string) bool { matchCalls++; require.Equal(t, 1, matchCalls); return true }, kit.ErrTest)
		},
		func() int { f.Clock.Advance(7 * time.Second); return 3 },
		func() int { f.PeerDown(1, nil); n := f.PeerDown(2, nil); f.PeerUp(1); f.PeerUp(2); return n },
		func() int { f.Ack("k", 1); return f.AckBatch([]string{"k", "k"}, 2) },
		func() int { require.True(t, f.Complete("k", nil)); return 3 },
		func() int { require.ErrorContains(t, f.Shutdown(canceledContext()), "gave back 3 parked"); return 3 },
	} {
		start := f.Clock.Now()
		join("add")
		join("first")
		join("second")
		p, _ := f.Get("k")
		require.Equal(t, start, p.Since)
		require.Equal(t, start.Add(10*time.Second), p.Deadline)
		require.Equal(t, []Parked[string]{p}, slices.Collect(f.All()))
		require.Equal(t, []Parked[string]{p}, f.Oldest(9))
		requireGauges(t, f.WaitingList, 3, 0, 0)
		require.Equal(t, 3, end())
		require.Equal(t, map[string]time.Time{"add": start, "first": start.Add(time.Second), "second": start.Add(2 * time.Second)}, since)
		clear(since)
		kit.CheckCounters(t, f.WaitingList)
	}
	st := f.Stats()
	require.Equal(t, [2]uint64{21, 14}, [2]uint64{st.Added, st.Joined})
}

func TestJoin_RejectionErrorsFollowTheDocumentedPrecedence(t *testing.T) {
	f := kit.NewKeyedFixture(Options{Capacity: 1})
	ended := new(Session)
	ended.End(kit.ErrTest)
	for name, option := range map[string]AddOption{"Timeout": Timeout(time.Second), "Note": Note(1), "OrJoin": OrJoin(),
		"OnSettled": OnSettled(1, func(Tally) {}), "Remind": Remind(1, func(Tally) time.Duration { return 0 })} {
		err := f.Join("k", kit.Ignore, option, InSession(ended))
		require.ErrorIs(t, err, ErrInvalidOption)
		require.ErrorContains(t, err, name)
		require.ErrorIs(t, f.Join("k", nil, option), ErrNilCallback)
	}
	check := func(want error, opts ...AddOption) {
		t.Helper()
		err := f.Join("k", func(Outcome[string]) { t.Error("the callback of a rejected Join ran") }, opts...)
		require.ErrorIs(t, err, want)
		require.ErrorIs(t, err, ErrNotParked)
		require.Zero(t, f.Session.Len())
		kit.CheckCounters(t, f.WaitingList)
	}
	check(ErrSessionEnded, InSession(f.Session), InSession(ended))
	check(kit.ErrTest, InSession(ended))
	check(ErrUnknownKey, InSession(f.Session))
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
	check(ErrSessionEnded, InSession(f.Session), InSession(ended))
	check(ErrFull, InSession(f.Session))
	f.Complete("k", nil)
	check(ErrDuplicateKey, InSession(f.Session)) // the entry is settling, and the list is full
	require.NoError(t, f.Close())
	check(ErrClosed, InSession(ended))
	require.EqualValues(t, 10+7, f.Stats().Refused)
	require.Zero(t, f.Stats().Joined)
}

func TestJoin_EntryStaysParkedUntilItsLastRequestLeaves(t *testing.T) {
	for _, firstIsAWait := range []bool{false, true} {
		for _, order := range [][]int{{0, 1, 2, 3}, {3, 2, 1, 0}, {1, 0, 3, 2}, {2, 3, 0, 1}} {
			var events eventLog
			f := kit.NewKeyedFixture(Options{Capacity: 4, Timeout: Forever})
			sessions := make([]Session, 4)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var waits [4]*waitResult
			if firstIsAWait {
				waits[0] = startWait(f, ctx, "k", kit.MajorityOf3, nil, Note("note"), InSession(&sessions[0]))
			} else {
				require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("0"), Note("note"), InSession(&sessions[0])))
			}
			f.Clock.Advance(time.Second)
			require.NoError(t, f.Join("k", events.callback("1"), InSession(&sessions[1])))
			waits[2] = startWait(f, ctx, "k", kit.MajorityOf3, nil, OrJoin(), InSession(&sessions[2]))
			require.NoError(t, f.Join("k", events.callback("3"), InSession(&sessions[3])))
			require.ErrorIs(t, f.Join("k", events.callback("4")), ErrFull)
			f.AckWith("k", 1, "one")
			for n, i := range order {
				p, found := f.Get("k")
				require.True(t, found)
				require.Equal(t, "note", p.Note)
				require.Equal(t, kit.StartTime, p.Since)
				require.Equal(t, 4-n, f.Len())
				require.Equal(t, 1, sessions[i].End(kit.ErrTest))
				if waits[i] != nil {
					<-waits[i].returned
					require.ErrorIs(t, waits[i].err, kit.ErrTest)
					require.Equal(t, EndSession, waits[i].out.End)
					require.Len(t, slices.Collect(waits[i].out.Tally.Acked()), 1)
				} else {
					require.Equal(t, []string{fmt.Sprintf("%d: session ended", i)}, events.take())
				}
				kit.CheckCounters(t, f.WaitingList)
			}
			require.False(t, f.Has("k"))
			require.Equal(t, AckUnknown, f.Ack("k", 2))
			require.EqualValues(t, 4, f.Stats().SessionEnded)
			require.NoError(t, f.Close())
			require.Empty(t, events.take())
		}
	}
}

func TestJoin_ExpiredContextEndsOnlyItsOwnWait(t *testing.T) {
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
		require.Equal(t, p.Since.Add(time.Hour), p.Deadline, "with OrJoin, the entry must not take its deadline from ctx")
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

func TestJoin_CallbacksKeepTheirOrderAfterOtherRequestsLeave(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	var called []int
	order, sessions := rand.New(rand.NewPCG(kit.Seed(t), 0)).Perm(1000), make([]Session, 1000)
	left := map[int]bool{}
	require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore))
	for i := range sessions {
		require.NoError(t, f.Join("k", func(Outcome[string]) { called = append(called, i) }, InSession(&sessions[i])))
		if i%3 == 0 { // end the session of a random request that has already joined
			if leaver := order[i/3] % (i + 1); !left[leaver] {
				left[leaver] = true
				require.Equal(t, 1, sessions[leaver].End(nil))
			}
		}
	}
	kit.CheckCounters(t, f.WaitingList)
	for _, leaver := range order[:900] {
		require.Equal(t, left[leaver], sessions[leaver].End(nil) == 0)
		left[leaver] = true
	}
	kit.CheckCounters(t, f.WaitingList)
	require.Len(t, called, len(left))
	called = nil
	require.True(t, f.Complete("k", nil))
	require.Len(t, called, 1000-len(left))
	require.IsIncreasing(t, called)
	require.EqualValues(t, len(left), f.Stats().SessionEnded)
	kit.CheckCounters(t, f.WaitingList)
}

// The entry takes its deadline from the ctx of the first Wait. When that Wait leaves,
// Options.Timeout applies from then on, unless Extend has already set a deadline.
func TestJoin_EntryGetsANewDeadlineWhenTheOriginalWaitLeaves(t *testing.T) {
	for _, timeout := range []time.Duration{10 * time.Second, Forever} {
		for _, extended := range []bool{false, true} {
			for _, leave := range []string{"ctx", "session"} {
				var events eventLog
				f := kit.NewKeyedFixture(Options{Timeout: timeout})
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				first := startWait(f, ctx, "k", kit.MajorityOf3, nil, InSession(f.Session))
				p, _ := f.Get("k")
				require.Equal(t, kit.StartTime.Add(Forever), p.Deadline)
				f.Clock.Advance(time.Hour)
				require.NoError(t, f.Join("k", events.callback("joined")))
				want := f.Clock.Now().Add(timeout)
				if extended {
					require.True(t, f.Extend("k", time.Minute))
					want = f.Clock.Now().Add(time.Minute)
				} else if timeout != Forever {
					f.Clock.Advance(time.Minute)
					want = f.Clock.Now().Add(timeout)
				}
				if leave == "ctx" {
					cancel()
				} else {
					f.Session.End(nil)
				}
				<-first.returned
				p, _ = f.Get("k")
				if timeout == Forever && !extended {
					require.Equal(t, kit.StartTime.Add(Forever), p.Deadline)
					f.Clock.Advance(100 * time.Hour)
					require.Empty(t, events.take())
					f.Complete("k", nil)
					continue
				}
				require.Equal(t, want, p.Deadline)
				kit.CheckCounters(t, f.WaitingList)
				f.Clock.Advance(want.Sub(f.Clock.Now()) - 1)
				require.Empty(t, events.take())
				f.Clock.Advance(1)
				require.Equal(t, []string{"joined: timed out"}, events.take())
			}
		}
	}
}

func TestJoin_FailedSendEndsAllJoinedRequests(t *testing.T) {
	for _, how := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, firstHasLeft := range []bool{false, true} {
			var events eventLog
			var joined *waitResult
			want := error(kit.ErrTest)
			if how != kit.Returns {
				want = ErrNoReason
			}
			f := kit.NewKeyedFixture(Options{})
			ended, _ := kit.TerminationOf(func() {
				out, err := f.Wait(t.Context(), "k", kit.MajorityOf3, func() error {
					require.NoError(t, f.Join("k", func(out Outcome[string]) {
						require.ErrorIs(t, out.Err, want)
						events.callback("joined")(out)
					}))
					joined = startWait(f, t.Context(), "k", kit.MajorityOf3, func() error { t.Error("a joined Wait called send"); return nil }, OrJoin())
					if firstHasLeft {
						require.Equal(t, 1, f.Session.End(nil))
						require.Equal(t, 2, f.Len())
					}
					how.Perform()
					return kit.ErrTest
				}, OrJoin(), InSession(f.Session), OnSettled(time.Hour, events.onSettled))
				require.Equal(t, map[bool]End{false: EndSendFailed, true: EndSession}[firstHasLeft], out.End)
				require.Equal(t, out.Err, err)
			})
			require.Equal(t, how, ended)
			<-joined.returned
			require.Equal(t, EndSendFailed, joined.out.End)
			require.ErrorIs(t, joined.err, want)
			require.Equal(t, []string{"joined: send failed"}, events.take())
			requireGauges(t, f.WaitingList, 0, 1, 0)
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

func TestJoin_RacingWithTheLastAckGetsTheOutcomeOrIsRejected(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var callbacks atomic.Int32
	var err error
	countCall := func(Outcome[int]) { callbacks.Add(1) }
	first, second := alignRacers(func() { list.Ack(1, 2) }, func() { err = list.Join(1, countCall) })
	kit.Race(kit.Rounds(20_000), func() {
		callbacks.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, countCall))
		list.Ack(1, 1)
	}, func() {
		if err != nil {
			require.ErrorIs(t, err, ErrUnknownKey)
		}
		require.Equal(t, err == nil, callbacks.Load() == 2, "%d callbacks ran, but Join returned %v", callbacks.Load(), err)
		require.Zero(t, list.Len())
	}, first, second)
	kit.CheckCounters(t, list)
}

// The last ack races with the end of two sessions, the cancellation of a ctx, another Join, and a
// Wait with OrJoin.
func TestJoin_EachCallbackRunsOnceWhenEventsRaceToEndTheEntry(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Shards: 1, Capacity: 5})
	var called [4]atomic.Int32
	countCall := func(i int) Callback[int] { return func(Outcome[int]) { called[i].Add(1) } }
	var a, b *Session
	var joinErr error
	var wait Outcome[int]
	var ctx context.Context
	var cancel context.CancelFunc
	kit.Race(kit.Rounds(20_000), func() {
		a, b = new(Session), new(Session)
		ctx, cancel = context.WithCancel(context.Background())
		for i := range called {
			called[i].Store(0)
		}
		require.NoError(t, l.Add(1, All(1), countCall(0), InSession(a)))
		require.NoError(t, l.Join(1, countCall(1), InSession(b)))
		require.NoError(t, l.Join(1, countCall(2), InSession(b), InSession(a)))
	}, func() {
		l.FailAll(kit.ErrTest)
		for i := range 3 {
			require.EqualValues(t, 1, called[i].Load(), "the callback of request %d must run once", i)
		}
		require.Equal(t, joinErr == nil, called[3].Load() == 1, "the callback must run if and only if Join succeeded; Join returned %v", joinErr)
		if wait.End == 0 { // the only valid reason to reject the Wait is its canceled ctx
			require.ErrorIs(t, wait.Err, context.Canceled)
		}
		require.Zero(t, a.Len()+b.Len())
		requireGauges(t, l, 0, 0, 0)
		kit.CheckCounters(t, l)
	},
		func() { a.End(nil); cancel() },
		func() { b.End(nil) },
		func() { l.Ack(1, 1) },
		func() { joinErr = l.Join(1, countCall(3)) },
		func() { wait, _ = l.Wait(ctx, 1, All(1, 2), nil, OrJoin()) },
	)
	require.NoError(t, l.Close())
}
