package rules

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// requireSettling checks that the entry "k" is settling: its key is still in use, but the methods
// that act on parked entries do not find it.
func requireSettling(t *testing.T, f *kit.KeyedFixture) {
	t.Helper()
	require.ErrorIs(t, f.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.ErrorIs(t, f.Join("k", kit.Ignore), ErrDuplicateKey)
	_, err := f.Wait(t.Context(), "k", kit.MajorityOf3, nil, OrJoin())
	require.ErrorIs(t, err, ErrDuplicateKey)
	require.ErrorIs(t, err, ErrNotParked)
	require.False(t, f.Has("k"))
	_, found := f.Get("k")
	require.False(t, found)
	require.Empty(t, slices.Collect(f.All()))
	require.Empty(t, f.Oldest(5))
	require.False(t, f.Complete("k", nil))
	require.False(t, f.Fail("k", kit.ErrTest))
	require.False(t, f.Extend("k", 1))
	found, err = f.SetQuorum("k", Majority(1))
	require.NoError(t, err)
	require.False(t, found)
	require.Zero(t, f.FailAll(kit.ErrTest))
	require.Zero(t, f.FailFunc(func(string) bool { t.Error("FailFunc called match for a settling entry"); return true }, kit.ErrTest))
	require.Zero(t, f.Sweep())
	require.Zero(t, f.Session.Len())
	requireGauges(t, f.WaitingList, 0, 1, 0)
}

func TestOnSettled_RecordsResponsesUntilEveryMemberHasResponded(t *testing.T) {
	acked, nacked := "settled: acked [1 2 3] refused [] missing []", "settled: acked [1 2] refused [3] missing []"
	for _, last := range []struct {
		name, want string
		respond    func(f *kit.KeyedFixture)
	}{
		{"Ack", acked, func(f *kit.KeyedFixture) { require.Equal(t, AckCounted, f.Ack("k", 3)) }},
		{"AckWith", acked, func(f *kit.KeyedFixture) { require.Equal(t, AckCounted, f.AckWith("k", 3, "three")) }},
		{"AckBatch", acked, func(f *kit.KeyedFixture) { require.Zero(t, f.AckBatch([]string{"k"}, 3)) }},
		{"Nack", nacked, func(f *kit.KeyedFixture) { require.Equal(t, AckCounted, f.Nack("k", 3, kit.ErrTest)) }},
		{"PeerDown", nacked, func(f *kit.KeyedFixture) { require.Zero(t, f.PeerDown(3, kit.ErrTest)) }},
	} {
		t.Run(last.name, func(t *testing.T) {
			var events eventLog
			f := kit.NewKeyedFixture(Options{})
			require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k"), OnSettled(time.Hour, func(tally Tally) {
				events.onSettled(tally)
				peer, decided := tally.Decider()
				require.True(t, decided)
				require.Equal(t, PeerID(2), peer, "a late response must not change the decider")
			}), InSession(f.Session), Note("note")))
			require.Equal(t, AckCounted, f.Ack("k", 1))
			require.Equal(t, AckDecided, f.Ack("k", 2))
			require.Equal(t, []string{"k: reached"}, events.take())
			requireGauges(t, f.WaitingList, 0, 1, 0)
			kit.CheckCounters(t, f.WaitingList)

			require.Equal(t, AckDuplicate, f.Ack("k", 2))
			require.Equal(t, AckDuplicate, f.Nack("k", 1, kit.ErrTest))
			require.Equal(t, AckNotMember, f.Ack("k", 9))
			f.PeerDown(9, kit.ErrTest)
			requireSettling(t, f)
			last.respond(f)

			require.Equal(t, []string{last.want}, events.take())
			requireGauges(t, f.WaitingList, 0, 0, 0)
			require.Equal(t, AckUnknown, f.Ack("k", 3))
			require.EqualValues(t, 1, f.Stats().Added)
			require.EqualValues(t, 1, f.Stats().Reached)
			f.PeerUp(3)
			require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore),
				"the key must be free once the entry has settled")
			kit.CheckCounters(t, f.WaitingList)
			require.NoError(t, f.Close())
			require.Empty(t, events.take())
		})
	}
}

// Peer 3 acks each write shortly after the quorum is met, except for write 500, which it never
// acks. A coordinator that stores hints from OnSettled must store a hint for that write only.
func TestOnSettled_DoesNotReportASlightlyLatePeerAsMissing(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	hints := map[PeerID]int{}
	for i := range 1000 {
		key := fmt.Sprint(i)
		require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second), OnSettled(2*time.Second, func(tally Tally) {
			for peer := range tally.Missing() {
				hints[peer]++
			}
		})))
		f.Ack(key, 1)
		require.Equal(t, AckDecided, f.Ack(key, 2))
		if i > 0 && i != 501 {
			require.Equal(t, AckCounted, f.Ack(fmt.Sprint(i-1), 3), "a late ack must count while the entry settles")
		}
		f.Clock.Advance(time.Millisecond)
	}
	f.Ack("999", 3)
	require.Empty(t, hints)
	f.Clock.Advance(time.Minute)
	require.Equal(t, map[PeerID]int{3: 1}, hints, "only write 500 needs a hint")
	require.Zero(t, f.Stats().AcksUnknown)
	kit.CheckCounters(t, f.WaitingList)
}

func TestOnSettled_DurationCountsFromTheAdd(t *testing.T) {
	missing := "settled: acked [1 2] refused [] missing [3]"
	for _, manual := range []bool{false, true} {
		var events eventLog
		f := kit.NewKeyedFixture(Options{ManualSweep: manual})
		advance := func(d time.Duration) {
			f.Clock.Advance(d)
			if manual {
				require.Empty(t, events.take(), "with ManualSweep, the entry must not settle before Sweep")
				require.Zero(t, f.Sweep(), "Sweep must not count a settled entry as timed out")
			}
		}
		reach := func() {
			f.AckBatch([]string{"k"}, 1)
			require.Equal(t, 1, f.AckBatch([]string{"k"}, 2))
			require.Equal(t, []string{"k: reached"}, events.take())
		}
		add := func(within time.Duration) {
			require.NoError(t, f.Add("k", kit.MajorityOf3, events.callback("k"), Timeout(time.Minute), OnSettled(within, events.onSettled),
				Remind(4*time.Second, func(Tally) time.Duration { events.record("reminded"); return 0 })))
		}

		add(5 * time.Second) // The duration passes after the entry has ended.
		f.Clock.Advance(2 * time.Second)
		reach()
		advance(3*time.Second - 1)
		require.Empty(t, events.take())
		advance(1)
		require.Equal(t, []string{missing}, events.take())

		// The duration passes before the entry ends, so the entry settles at the next sweep.
		add(time.Second)
		f.Clock.Advance(3 * time.Second)
		reach()
		requireGauges(t, f.WaitingList, 0, 1, 0)
		advance(0)
		require.Equal(t, []string{missing}, events.take())

		// If all members have responded by then, the entry needs no sweep.
		add(time.Second)
		f.Clock.Advance(3 * time.Second)
		f.Nack("k", 3, kit.ErrTest)
		f.Ack("k", 1)
		f.Ack("k", 2)
		require.Equal(t, []string{"k: reached", "settled: acked [1 2] refused [3] missing []"}, events.take())

		add(Forever) // Only the last response can settle this entry.
		reach()
		advance(1000 * time.Hour)
		requireGauges(t, f.WaitingList, 0, 1, 0)
		f.Ack("k", 3)
		require.Equal(t, []string{"settled: acked [1 2 3] refused [] missing []"}, events.take())
		kit.CheckCounters(t, f.WaitingList)
		f.Clock.Advance(0)
		require.Zero(t, f.Clock.Armed(), "the timer must not stay armed after the last entry has settled")
	}
}

func TestOnSettled_RunsOnTimeWithTheSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		at := make(chan time.Duration, 1)
		start := time.Now()
		require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, OnSettled(time.Minute, func(Tally) { at <- time.Since(start) })))
		require.True(t, l.Complete(1, nil))
		require.InDelta(t, time.Minute, <-at, float64(2*time.Millisecond))
		require.NoError(t, l.Shutdown(t.Context()))
	})
}

// The durations of OnSettled are shorter than, equal to and longer than the entry's timeout.
func TestOnSettled_RunsOnceHoweverTheEntryEnds(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, within := range []time.Duration{time.Minute, time.Hour, 2 * time.Hour, Forever} {
			var events eventLog
			f := kit.NewKeyedFixture(Options{Capacity: 1})
			require.NoError(t, f.Add("k", AtLeast(2, 1, 2, 3, 4), events.callback("k"), OnSettled(within, events.onSettled),
				InSession(f.Session), Timeout(time.Hour)))
			f.Nack("k", 4, kit.ErrTest)
			ending.Run(f, "k")
			got := events.take()
			require.Equal(t, "k: "+ending.End.String(), got[0], ending.Name)
			if ending.End == EndClosed || ending.End == EndTimedOut && within <= time.Hour {
				require.Len(t, got, 2,
					"%s must settle the entry immediately, with a duration of %v", ending.Name, within)
			} else {
				require.Len(t, got, 1, "%s %v", ending.Name, within)
				requireGauges(t, f.WaitingList, 0, 1, 0)
				f.Clock.Advance(2 * time.Hour)
				if within == Forever {
					require.Empty(t, events.take())
					require.NoError(t, f.Close())
				}
				got = append(got, events.take()...)
				require.Len(t, got, 2, "%s %v", ending.Name, within)
			}
			require.Contains(t, got[1], "settled: ")
			require.Regexp(t, `refused \[[\d ]*4`, got[1], "the tally must include peer 4, which has nacked")
			require.NoError(t, f.Close())
			requireGauges(t, f.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, f.WaitingList)
			require.True(t, kit.IsClosed(f.Done()))
			require.Empty(t, events.take())
		}
	}
}

func TestOnSettled_RunsImmediatelyIfNoMemberIsMissing(t *testing.T) {
	wide := kit.PeerRange(1, 100)
	for name, c := range map[string]struct {
		quorum Quorum
		run    func(f *kit.KeyedFixture)
		end    End
	}{
		"all of three":  {All(1, 2, 3), func(f *kit.KeyedFixture) { f.Ack("k", 1); f.Nack("k", 1, nil); f.Ack("k", 2); f.Ack("k", 3) }, EndReached},
		"the last nack": {All(1, 2, 3), func(f *kit.KeyedFixture) { f.Ack("k", 1); f.Ack("k", 2); f.Nack("k", 3, kit.ErrTest) }, EndUnreachable},
		"third is down": {kit.MajorityOf3, func(f *kit.KeyedFixture) { f.PeerDown(3, kit.ErrTest); f.Ack("k", 1); f.Ack("k", 2) }, EndReached},
		"two are down":  {kit.MajorityOf3, func(f *kit.KeyedFixture) { f.PeerDown(1, kit.ErrTest); f.Ack("k", 2); f.PeerDown(3, kit.ErrTest) }, EndUnreachable},
		"Answered":      {Answered(All(1, 2)), func(f *kit.KeyedFixture) { f.Nack("k", 1, kit.ErrTest); f.Ack("k", 2) }, EndReached},
		"no members":    {External(), func(f *kit.KeyedFixture) { f.Complete("k", 1) }, EndCompleted},
		"100 members": {All(wide...), func(f *kit.KeyedFixture) {
			for _, p := range wide {
				f.Ack("k", p)
			}
		}, EndReached},
	} {
		var events eventLog
		f := kit.NewKeyedFixture(Options{})
		require.NoError(t, f.Add("k", c.quorum, events.callback("k"), OnSettled(time.Hour, events.onSettled)))
		c.run(f)
		got := events.take()
		require.Len(t, got, 2, name)
		require.Equal(t, "k: "+c.end.String(), got[0], name)
		require.Contains(t, got[1], "missing []", name)
		requireGauges(t, f.WaitingList, 0, 0, 0)
		kit.CheckCounters(t, f.WaitingList)
	}
}

func TestOnSettled_SettlingEntryCountsOnceTowardCapacity(t *testing.T) {
	f := kit.NewKeyedFixture(Options{Capacity: 3})
	addErrs := make([]error, 0, 2)
	for _, key := range []string{"a", "b"} {
		require.NoError(t, f.Add(key, kit.MajorityOf3, kit.Ignore, OnSettled(time.Minute, func(Tally) {
			// The entry's key and capacity must be free by the time OnSettled runs.
			addErrs = append(addErrs, f.Add(key, kit.MajorityOf3, kit.Ignore))
		})))
	}
	require.NoError(t, f.Join("a", kit.Ignore))
	require.ErrorIs(t, f.Join("b", kit.Ignore), ErrFull)
	require.Equal(t, 3, f.FailAll(kit.ErrTest), "FailAll must end two requests of a, and one of b")
	require.NoError(t, f.Add("c", kit.MajorityOf3, kit.Ignore), "the joined request must have released its capacity")
	require.ErrorIs(t, f.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	require.True(t, f.Complete("c", nil))
	require.NoError(t, f.Add("c", kit.MajorityOf3, kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
	require.True(t, f.Complete("c", nil))
	require.ErrorIs(t, f.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	requireGauges(t, f.WaitingList, 0, 3, 0) // The list is full, although nothing is parked.
	kit.CheckCounters(t, f.WaitingList)
	f.Clock.Advance(time.Minute)
	require.Equal(t, []error{nil, nil}, addErrs)
	requireGauges(t, f.WaitingList, 2, 1, 0)
	require.ErrorIs(t, f.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	kit.CheckCounters(t, f.WaitingList)
	require.NoError(t, f.Close())
}

func TestOnSettled_ShutdownWaitsForSettlingButCloseDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			shutdownTimeout, within, want time.Duration
		}{
			{time.Hour, time.Minute, time.Minute}, // The entry settles while Shutdown waits.
			{time.Second, time.Hour, time.Second}, // Shutdown times out, but aborts no request.
			{0, time.Hour, 0},                     // The test calls Close instead.
		} {
			var events eventLog
			l := New[string](Options{})
			start := time.Now()
			require.NoError(t, l.Add("k", kit.MajorityOf3, events.callback("k"), OnSettled(c.within, func(tally Tally) {
				require.WithinRange(t, time.Now(), start.Add(c.want), start.Add(c.want+2*time.Millisecond))
				require.False(t, kit.IsClosed(l.Done()))
				events.onSettled(tally)
			})))
			ctx, cancel := context.WithTimeout(t.Context(), c.shutdownTimeout)
			defer cancel()
			if c.shutdownTimeout == 0 {
				l.AckBatch([]string{"k"}, 1)
				l.AckBatch([]string{"k"}, 2)
				require.NoError(t, l.Close())
			} else {
				// The acks arrive while Shutdown waits.
				time.AfterFunc(time.Millisecond, func() { l.Ack("k", 1); l.Ack("k", 2) })
				require.NoError(t, l.Shutdown(ctx))
			}
			<-l.Done()
			require.Equal(t, []string{"k: reached", "settled: acked [1 2] refused [] missing [3]"}, events.take())
			require.ErrorIs(t, l.Add("k", kit.MajorityOf3, kit.Ignore), ErrClosed,
				"a closed list must reject the key with ErrClosed")
			kit.CheckCounters(t, l)
		}
	})
}

// The timer is armed for the entries' timeouts. The entries are due to settle before those, so
// AckBatch must move the timer to an earlier time.
func TestOnSettled_EntriesThatEndTogetherEachSettleOnTime(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	keys := []string{"five", "one", "nine"}
	for i, within := range []time.Duration{5, 1, 9} {
		require.NoError(t, f.Add(keys[i], AtLeast(1, 1, 2), kit.Ignore, OnSettled(within*time.Second, func(Tally) { events.record("%s", keys[i]) })))
	}
	require.Equal(t, 3, f.AckBatch(keys, 1))
	for _, step := range []struct {
		pause time.Duration
		want  string
	}{{1, "one"}, {4, "five"}, {4, "nine"}} {
		f.Clock.Advance(step.pause*time.Second - 1)
		require.Empty(t, events.take())
		f.Clock.Advance(1)
		require.Equal(t, []string{step.want}, events.take())
	}
	kit.CheckCounters(t, f.WaitingList)
}

func TestOnSettled_WaitSettlesWhenAllRespondOrTheDurationPasses(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	settled := 0
	for _, within := range []time.Duration{1, time.Hour} {
		_, err := f.Wait(t.Context(), "k", AtLeast(2, 1, 2, 3), func() error {
			if within > 1 {
				f.Nack("k", 3, kit.ErrTest)
			}
			require.Equal(t, AckCounted, f.Ack("k", 1))
			require.Equal(t, AckDecided, f.Ack("k", 2))
			return nil
		}, OnSettled(within, func(Tally) { settled++ }))
		require.NoError(t, err)
		if within == 1 {
			require.Zero(t, settled)
			f.Clock.Advance(1)
		}
		require.Equal(t, 1, settled, within)
		settled = 0
	}
	requireGauges(t, f.WaitingList, 0, 0, 0)
	kit.CheckCounters(t, f.WaitingList)
}

func TestOnSettled_WaitsForAPeerAgainAfterPeerUp(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", AtLeast(2, 1, 2, 3, 4), events.callback("k"), OnSettled(time.Hour, events.onSettled)))
	f.PeerDown(3, kit.ErrTest)
	f.AckBatch([]string{"k"}, 1)
	f.AckBatch([]string{"k"}, 2)
	f.PeerUp(3)
	f.Ack("k", 4)
	require.Equal(t, []string{"k: reached"}, events.take())
	f.PeerDown(3, kit.ErrTest)
	require.Equal(t, []string{"settled: acked [1 2 4] refused [3] missing []"}, events.take())
	kit.CheckCounters(t, f.WaitingList)
}

// In the second batch, the first "k" settles the entry and removes it. The other two must still
// count as duplicates, and not as acks of an unknown key.
func TestOnSettled_KeyRepeatedInAckBatchIsADuplicateEvenAfterSettling(t *testing.T) {
	var events eventLog
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("k", Majority(1, 2), events.callback("k"), OnSettled(time.Hour, events.onSettled)))
	require.NoError(t, f.Add("other", All(1, 2, 3), kit.Ignore))
	require.True(t, f.Complete("k", nil))
	require.Zero(t, f.AckBatch([]string{"k", "k", "other"}, 1))
	require.EqualValues(t, 1, f.Stats().AcksDuplicate)
	require.Zero(t, f.AckBatch([]string{"k", "k", "other", "k"}, 2))
	require.EqualValues(t, 3, f.Stats().AcksDuplicate)
	require.Zero(t, f.Stats().AcksUnknown)
	require.Equal(t, []string{"k: completed", "settled: acked [1 2] refused [] missing []"}, events.take())
}

// The first callback settles the entry with the last ack, and then returns, panics or exits.
func TestOnSettled_RunsAfterAllCallbacksOfTheEntryHaveFinished(t *testing.T) {
	for _, how := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, recovers := range []bool{true, false} {
			var events eventLog
			opts := Options{}
			if recovers {
				opts.OnPanic = func(_, _ any, _ []byte) { events.record("panic") }
			}
			f := kit.NewKeyedFixture(opts)
			require.NoError(t, f.Add("k", kit.MajorityOf3, func(Outcome[string]) {
				require.Equal(t, AckCounted, f.Ack("k", 3))
				// Running counts the callbacks of both requests, and the OnSettled callback.
				requireGauges(t, f.WaitingList, 0, 0, 3)
				require.NoError(t, f.Add("k", kit.MajorityOf3, kit.Ignore),
					"the key must be free once the entry has settled")
				events.record("first ends")
				how.Perform()
			}, OnSettled(time.Hour, events.onSettled)))
			require.NoError(t, f.Join("k", func(Outcome[string]) { events.record("second ends"); how.Perform() }))
			f.Ack("k", 1)
			ended, _ := kit.TerminationOf(func() { f.Ack("k", 2) })
			want, wantPanics := []string{"first ends", "second ends", "settled: acked [1 2 3] refused [] missing []"}, 0
			if how == kit.Panics {
				wantPanics = 2
				if recovers {
					want = slices.Insert(slices.Insert(want, 1, "panic"), 3, "panic")
				}
			}
			require.Equal(t, want, events.take())
			require.Equal(t, how == kit.Panics && recovers, how != ended)
			require.EqualValues(t, wantPanics, f.Stats().CallbackPanics)
			requireGauges(t, f.WaitingList, 1, 0, 0)
			kit.CheckCounters(t, f.WaitingList)
		}
	}
}

// The OnSettled callback blocks until Wait has returned, so the wrong order would deadlock.
func TestOnSettled_RunsAfterTheWaitIsWoken(t *testing.T) {
	for _, onEnd := range []func(Ended){nil, func(Ended) {}} {
		synctest.Test(t, func(t *testing.T) {
			l := New[int](Options{OnEnd: onEnd})
			returned, settled := make(chan struct{}), 0
			go func() {
				defer close(returned)
				_, err := l.Wait(t.Context(), 1, kit.MajorityOf3, nil, OnSettled(time.Hour, func(Tally) { <-returned; settled++ }))
				require.NoError(t, err)
			}()
			synctest.Wait()
			for peer := range PeerID(3) {
				l.Ack(1, 1+peer)
			}
			require.Equal(t, 1, settled)
			requireGauges(t, l, 0, 0, 0)
			kit.CheckCounters(t, l)
		})
	}
}

func TestOnSettled_PanicOrGoexitPropagatesAndOtherEntriesStillSettle(t *testing.T) {
	for _, how := range []kit.Termination{kit.Panics, kit.Goexits} {
		f := kit.NewKeyedFixture(Options{})
		called := 0
		for i := range 10 {
			require.NoError(t, f.Add(fmt.Sprint(i), kit.MajorityOf3, kit.Ignore, OnSettled(time.Minute, func(Tally) { called++; how.Perform() })))
		}
		f.FailAll(kit.ErrTest)
		requireGauges(t, f.WaitingList, 0, 10, 0)
		ended, _ := kit.TerminationOf(func() { require.NoError(t, f.Close()) })
		require.Equal(t, how, ended, "the panic or Goexit must propagate to the caller of Close")
		require.Equal(t, 10, called)
		requireGauges(t, f.WaitingList, 0, 0, 0)
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 10, kit.Goexits: 0}[how], f.Stats().CallbackPanics)
		require.True(t, kit.IsClosed(f.Done()))
	}
}

// An OnSettled callback can be slow, for example if it stores hints. It must not keep the data of
// the request's callback in memory while it runs.
func TestOnSettled_DoesNotKeepTheRequestsCallbackInMemory(t *testing.T) {
	list := New[int](Options{Timeout: time.Hour})
	captured := new([1 << 16]byte)
	held, settled := weak.Make(captured), false
	require.NoError(t, list.Add(1, All(1), func(Outcome[int]) { captured[0]++ },
		OnSettled(time.Hour, func(Tally) {
			settled = true
			require.True(t, collectUntil(func() bool { return held.Value() == nil }))
		})))
	list.Ack(1, 1)
	require.True(t, settled)
}

func TestOnSettled_RunsOnceWhenTheLastTwoAcksRace(t *testing.T) {
	list, _ := newManualSweepList(Options{})
	var done, settled atomic.Int32
	var early atomic.Bool
	first, second := alignRacers(func() { list.Ack(1, 2) }, func() { list.Ack(1, 3) })
	kit.Race(kit.Rounds(20_000), func() {
		done.Store(0)
		settled.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, func(Outcome[int]) { done.Add(1) },
			OnSettled(time.Hour, func(Tally) {
				early.Store(done.Load() == 0)
				settled.Add(1)
			})))
		list.Ack(1, 1)
	}, func() {
		require.EqualValues(t, 1, done.Load())
		require.EqualValues(t, 1, settled.Load())
		require.False(t, early.Load(), "OnSettled ran before the request's callback had returned")
		require.Zero(t, list.Stats().Settling)
	}, first, second)
	kit.CheckCounters(t, list)
}

func TestOnSettled_RunsOnceWhenSweepRacesTheLastAck(t *testing.T) {
	list, clock := newManualSweepList(Options{Capacity: 1})
	var settled atomic.Int32
	first, second := alignRacers(func() { list.Ack(1, 3) }, func() { list.Sweep() })
	kit.Race(kit.Rounds(20_000), func() {
		settled.Store(0)
		require.NoError(t, list.Add(1, kit.MajorityOf3, kit.Ignore[int], Timeout(time.Hour),
			OnSettled(1, func(Tally) { settled.Add(1) })))
		list.Ack(1, 1)
		list.Ack(1, 2)
		clock.Advance(1)
	}, func() { require.EqualValues(t, 1, settled.Load()) }, first, second)
	kit.CheckCounters(t, list)
}

func TestOnSettled_RunsOnceWhenResponsesSweepPeerDownAndCloseRace(t *testing.T) {
	var done, settled atomic.Int32
	var clock *FakeClock
	var l *WaitingList[int]
	kit.Race(kit.Rounds(20_000), func() {
		done.Store(0)
		settled.Store(0)
		clock = NewFakeClock(kit.StartTime)
		l = New[int](Options{Clock: clock, Shards: 1, Capacity: 2, ManualSweep: true})
		require.NoError(t, l.Add(1, kit.MajorityOf3, func(Outcome[int]) { runtime.Gosched(); done.Add(1) }, Timeout(time.Second),
			OnSettled(time.Second, func(Tally) {
				if settled.Add(1); done.Load() != 2 {
					t.Error("OnSettled ran before both callbacks had returned")
				}
			})))
		require.NoError(t, l.Join(1, func(Outcome[int]) { runtime.Gosched(); done.Add(1) }))
		l.Ack(1, 1)
		clock.Advance(time.Second)
	}, func() {
		require.EqualValues(t, 2, done.Load())
		require.EqualValues(t, 1, settled.Load())
		requireGauges(t, l, 0, 0, 0)
		require.True(t, kit.IsClosed(l.Done()))
		kit.CheckCounters(t, l)
	},
		func() { l.Ack(1, 2) },
		func() { l.Nack(1, 3, kit.ErrTest) },
		func() { l.Sweep(); l.Sweep() },
		func() { l.PeerDown(3, kit.ErrTest) },
		func() { _ = l.Close() },
	)
}
