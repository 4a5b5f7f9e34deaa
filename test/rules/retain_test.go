package rules

import (
	"context"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestRetain_RetryAfterAClientTimeoutIsNotSentAgain(t *testing.T) {
	for name, pause := range map[string]time.Duration{"before the acks": 0, "after the acks": 5 * time.Second} {
		for kind, option := range map[string]AddOption{"plain": Note(nil), "settling": OnSettled(time.Hour, func(Tally) {})} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l, sent := New[string](Options{}), 0
					defer l.Close()
					attempt := func() End {
						ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
						defer cancel()
						out, _ := l.Wait(ctx, "k", kit.MajorityOf3, func() error {
							sent++
							time.AfterFunc(3*time.Second, func() { l.Ack("k", 1); l.Ack("k", 2) })
							return nil
						}, OrJoin(), Retain(retention), option)
						return out.End
					}
					require.Equal(t, EndCanceled, attempt())
					time.Sleep(pause)
					require.Equal(t, EndReached, attempt())
					require.Equal(t, 1, sent)
				})
			})
		}
	}
}

// retry calls Wait with OrJoin. Its send function fails, so EndSendFailed means that the Wait found
// no entry to join.
func retry(ctx context.Context, f *kit.KeyedFixture, key string, opts ...AddOption) Outcome[string] {
	out, _ := f.Wait(ctx, key, kit.MajorityOf3, func() error { return kit.ErrTest }, append(opts, OrJoin())...)
	return out
}

func TestRetain_RetriesGetTheFirstOutcome(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End != EndReached && ending.End != EndCompleted {
			continue
		}
		t.Run(ending.Name, func(t *testing.T) {
			var waited []time.Duration
			f, got := kit.NewKeyedFixture(Options{OnEnd: func(e Ended) { waited = append(waited, e.Waited) }}), new(kit.Recorder[string])
			require.NoError(t, f.Add("k", kit.MajorityOf3, got.Record, Retain(retention)))
			f.Clock.Advance(time.Second)
			ending.Run(f, "k")
			want := got.TakeOne(t)
			f.PeerDown(2, kit.ErrTest)
			f.PeerDown(3, kit.ErrTest)

			f.Clock.Advance(retention - 1)
			want.Since = f.Clock.Now()
			require.NoError(t, f.Join("k", got.Record, InSession(f.Session)))
			require.Equal(t, want, got.TakeOne(t))
			require.Equal(t, want, retry(t.Context(), f, "k", Retain(time.Hour)))
			st := f.Stats()
			require.Equal(t, []uint64{3, 2, 3}, []uint64{st.Added, st.Joined, kit.EndedAs(st, ending.End)})
			require.Equal(t, []time.Duration{time.Second, 0, 0}, waited)
			require.Zero(t, f.Session.Len())

			f.Clock.Advance(1)
			require.ErrorIs(t, f.Join("k", kit.Ignore), ErrUnknownKey, "retries must not extend the retention")
			requireCapacityInUse(t, f, 0, 0, 0)
		})
	}
}

func TestRetain_CallbackOfARetryRunsOnTheExecutor(t *testing.T) {
	var run func()
	f, got := kit.NewKeyedFixture(Options{Executor: func(submitted func()) { run = submitted }}), new(kit.Recorder[string])
	require.NoError(t, f.Add("k", All(1), got.Record, Retain(retention)))
	f.Ack("k", 1)
	run()
	first := got.TakeOne(t)
	f.Clock.Advance(time.Second)
	require.NoError(t, f.Join("k", got.Record))
	require.Empty(t, got.Take())
	run()
	require.Equal(t, first.Tally, got.TakeOne(t).Tally)
}

func TestRetain_KeyOfARetainedOutcomeIsInUseButNotParked(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, f, "k")
	require.ErrorIs(t, f.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.True(t, f.Has("k"))
	_, found := f.Get("k")
	require.False(t, found)
	found, _ = f.SetQuorum("k", kit.MajorityOfOthers)
	require.False(t, found)
	require.Empty(t, slices.Collect(f.All()))
	require.False(t, f.Complete("k", nil) || f.Extend("k", 0) || f.Fail("k", nil))
	require.Zero(t, f.FailAll(nil))
	f.FailFunc(func(string) bool { t.Error("FailFunc called match for a retained outcome"); return true }, nil)
	require.Equal(t, AckUnknown, f.Ack("k", 3))
	require.Equal(t, AckUnknown, f.NackAs("k", 3, nil, Fatal))
	require.Equal(t, EndReached, retry(t.Context(), f, "k").End)
}

func TestRetain_ExpiredOutcomeStaysUntilTheNextSweep(t *testing.T) {
	f := kit.NewKeyedFixture(kit.ManualSweepOptions)
	retainSucceeded(t, f, "k")
	f.Clock.Advance(time.Hour)
	require.Equal(t, EndReached, retry(t.Context(), f, "k").End)
	require.Zero(t, f.Sweep())
	require.False(t, f.Has("k"))
}

func TestRetain_OutcomeStaysWhileTheEntrySettles(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, f, "k", OnSettled(time.Hour, func(Tally) {}))
	f.Clock.Advance(2 * retention)
	requireCapacityInUse(t, f, 0, 1, 0)
	require.True(t, f.Has("k"))
	require.Equal(t, AckCounted, f.Ack("k", 3))
	requireCapacityInUse(t, f, 0, 0, 1)
	require.Equal(t, []PeerID{1, 2}, slices.Collect(retry(t.Context(), f, "k").Tally.Acked()),
		"a retry must get the tally from when the entry ended")
	f.Clock.Advance(0)
	requireCapacityInUse(t, f, 0, 0, 0)
}

func TestRetain_EntryWithoutRequestsStaysParked(t *testing.T) {
	f, reminded := kit.NewKeyedFixture(Options{}), 0
	retainAbandoned(t, f, "k", Note("note"), Remind(time.Second, func(Tally) time.Duration { reminded++; return 0 }))
	require.True(t, f.Has("k"))
	p, _ := f.Get("k")
	require.Equal(t, "note", p.Note)
	require.Len(t, slices.Collect(f.All()), 1)
	require.Len(t, f.Oldest(5), 1)
	require.ErrorIs(t, f.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.True(t, f.Extend("k", time.Hour))
	f.Clock.Advance(time.Hour - 1)
	require.Equal(t, 1, reminded)
	require.True(t, f.Fail("k", kit.ErrTest))
}

func TestRetain_EntryWithoutRequestsSettlesButIsLeftOutOfEndCountersAndOnEnd(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndSession {
			continue
		}
		t.Run(ending.Name, func(t *testing.T) {
			var observed, settled []End
			f := kit.NewKeyedFixture(Options{OnEnd: func(e Ended) { observed = append(observed, e.End) }})
			retainAbandoned(t, f, "k", OnSettled(time.Second, func(t Tally) { settled = append(settled, t.End()) }))
			requireCapacityInUse(t, f, 0, 0, 1)
			ending.Run(f, "k")
			f.Clock.Advance(time.Second)
			require.Equal(t, []End{ending.End}, settled)
			require.Equal(t, []End{EndCanceled}, observed)
			require.EqualValues(t, 1, kit.TotalEnded(f.Stats()))
			require.Equal(t, ending.End == EndReached || ending.End == EndCompleted, f.Has("k"),
				"the outcome must be retained if and only if it is a success")
			kit.CheckCounters(t, f.WaitingList)
		})
	}
}

func TestRetain_SessionEndsTheRequestButNotTheEntry(t *testing.T) {
	f, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
	require.NoError(t, f.Add("k", kit.MajorityOf3, got.Record, InSession(f.Session), Retain(retention)))
	require.Equal(t, 1, f.Session.End(kit.ErrTest))
	require.Equal(t, EndSession, got.TakeOne(t).End)
	requireCapacityInUse(t, f, 0, 0, 1)
	require.Zero(t, f.FailAll(kit.ErrTest))
	requireCapacityInUse(t, f, 0, 0, 0)
}

func TestRetain_InvalidUsesAreRejected(t *testing.T) {
	f, w := kit.NewKeyedFixture(Options{}), NewWatermarkList(0, kit.ManualSweepOptions)
	f.Park(t, "parked", kit.Ignore)
	_, waitErr := w.Wait(t.Context(), 1, Retain(retention))
	for name, err := range map[string]error{
		"zero":           f.Add("k", kit.MajorityOf3, kit.Ignore, Retain(0)),
		"negative":       retry(t.Context(), f, "k", Retain(-1)).Err,
		"Join":           f.Join("parked", kit.Ignore, Retain(retention)),
		"watermark Add":  w.Add(1, kit.Ignore, Retain(retention)),
		"watermark Wait": waitErr,
	} {
		require.ErrorIs(t, err, ErrInvalidOption, name)
		require.ErrorContains(t, err, "Retain", name)
	}
	requireCapacityInUse(t, f, 1, 0, 0)
}

func TestRetain_CtxDeadlineDoesNotReplaceTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[string](Options{Timeout: time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for want, option := range map[time.Duration]AddOption{time.Second: Note(nil), time.Minute: Timeout(time.Minute)} {
			out, _ := l.Wait(ctx, "k", kit.MajorityOf3, nil, Retain(retention), option)
			require.Equal(t, EndTimedOut, out.End)
			require.Equal(t, want, time.Since(out.Since))
		}
	})
}

func TestRetain_FailedSendEndsTheEntry(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.Equal(t, EndSendFailed, retry(t.Context(), f, "k", Retain(retention)).End)
	requireCapacityInUse(t, f, 0, 0, 0)

	leaveAndFail := func() error { f.Session.End(nil); return kit.ErrTest }
	out, _ := f.Wait(t.Context(), "k", kit.MajorityOf3, leaveAndFail, InSession(f.Session), Retain(retention))
	require.Equal(t, EndSession, out.End)
	requireCapacityInUse(t, f, 0, 0, 0)
}

func TestRetain_IsIgnoredInAWaitThatJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := kit.NewKeyedFixture(Options{})
		f.Park(t, "k", kit.Ignore)
		time.AfterFunc(time.Second, func() { f.Complete("k", nil) })
		require.Equal(t, EndCompleted, retry(t.Context(), f, "k", Retain(retention)).End)
		require.False(t, f.Has("k"))
	})
}

func TestRetain_SweepAndOtherCallsDoNotCountAnEntryWhoseRequestsHaveLeft(t *testing.T) {
	for name, end := range map[string]func(*kit.KeyedFixture) int{
		"AckBatch": func(f *kit.KeyedFixture) int { f.Ack("k", 1); return f.AckBatch([]string{"k"}, 2) },
		"PeerDown": func(f *kit.KeyedFixture) int { f.Nack("k", 1, nil); return f.PeerDown(2, nil) },
		"FailFunc": func(f *kit.KeyedFixture) int { return f.FailFunc(func(string) bool { return true }, nil) },
		"Sweep":    func(f *kit.KeyedFixture) int { f.Clock.Advance(time.Hour); return f.Sweep() },
	} {
		f := kit.NewKeyedFixture(kit.ManualSweepOptions)
		retainAbandoned(t, f, "k")
		require.Zero(t, end(f), name)
		require.Empty(t, f.Oldest(1), name)
	}
}

func TestRetain_ShutdownWaitsForAnEntryWithoutRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, start := kit.NewKeyedFixture(Options{}), time.Now()
		retainAbandoned(t, f, "k")
		time.AfterFunc(time.Second, func() { f.Complete("k", nil) })
		require.NoError(t, f.Shutdown(t.Context()))
		require.Equal(t, time.Second, time.Since(start))
		<-f.Done()

		f = kit.NewKeyedFixture(Options{})
		retainAbandoned(t, f, "k")
		require.NoError(t, f.Shutdown(canceledContext()), "Shutdown must return nil, since it aborts no request")
		<-f.Done()
	})
}

func TestRetain_RetryIsRejectedAfterCancelSessionEndOrShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := kit.NewKeyedFixture(Options{})
		defer f.Close()
		retainSucceeded(t, f, "k", OnSettled(time.Hour, func(Tally) {}))
		require.ErrorIs(t, retry(canceledContext(), f, "k").Err, context.Canceled)
		f.Session.End(nil)
		require.ErrorIs(t, f.Join("k", kit.Ignore, InSession(f.Session)), ErrSessionEnded)
		go f.Shutdown(t.Context())
		synctest.Wait()
		require.ErrorIs(t, f.Join("k", kit.Ignore), ErrClosed)
		require.EqualValues(t, 3, f.Stats().Refused)
	})
}

func TestRetain_ShutdownAndCloseDropOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, stop := range []func(*kit.KeyedFixture) error{(*kit.KeyedFixture).Close, func(f *kit.KeyedFixture) error { return f.Shutdown(t.Context()) }} {
			f := kit.NewKeyedFixture(Options{})
			retainSucceeded(t, f, "k")
			require.NoError(t, stop(f))
			<-f.Done()
			requireCapacityInUse(t, f, 0, 0, 0)
			require.Zero(t, f.Clock.Armed())
		}
	})
}

func TestRetain_ShutdownDropsTheOutcomeOfASettlingEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := kit.NewKeyedFixture(Options{})
		defer f.Close()
		retainSucceeded(t, f, "settling", OnSettled(time.Hour, func(Tally) {}))
		f.Park(t, "parked", kit.Ignore)
		require.True(t, f.Has("settling"))
		go f.Shutdown(t.Context())
		synctest.Wait()
		requireCapacityInUse(t, f, 1, 1, 0)
		require.False(t, f.Has("settling"))
		require.True(t, f.Has("parked"))
	})
}

func TestRetain_LateAcksDoNotRetainAFailure(t *testing.T) {
	f := kit.NewKeyedFixture(Options{Timeout: time.Second})
	retainAbandoned(t, f, "k", OnSettled(time.Hour, func(Tally) {}))
	f.Clock.Advance(time.Second)
	f.Ack("k", 1)
	f.Ack("k", 2)
	require.ErrorIs(t, retry(t.Context(), f, "k").Err, ErrDuplicateKey)
	f.Ack("k", 3)
	require.Equal(t, EndSendFailed, retry(t.Context(), f, "k").End, "the retry of a failed request must call send")
}

func TestRetain_LateNackOfAFailedAttemptCountsAgainstTheRetry(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	attempt := func(nackers ...PeerID) End {
		out, _ := f.Wait(t.Context(), "k", Majority(1, 2, 3), func() error {
			for _, peer := range nackers {
				f.Nack("k", peer, io.EOF)
			}
			f.Ack("k", 2)
			f.Ack("k", 3)
			return nil
		}, OrJoin(), Retain(time.Minute))
		return out.End
	}
	require.Equal(t, EndUnreachable, attempt(1, 2))
	require.Equal(t, EndUnreachable, attempt(3, 1), "the nack of peer 3 is that of the first attempt")
}

func TestRetain_DurationCountsFromTheAckBatchThatEndsTheEntry(t *testing.T) {
	f := kit.NewKeyedFixture(Options{})
	require.NoError(t, f.Add("kept", All(1), kit.Ignore, Retain(1)))
	require.NoError(t, f.Add("plain", All(1), kit.Ignore))
	f.Clock.Advance(time.Second)
	require.Equal(t, 2, f.AckBatch([]string{"kept", "plain"}, 1))
	f.Sweep()
	require.True(t, f.Has("kept"))
	f.Clock.Advance(1)
	require.False(t, f.Has("kept"))
}

func TestRetain_OutcomeExpiresEvenIfTheClockPanicked(t *testing.T) {
	// One duration is shorter than the default timeout, and the other is longer.
	for _, retain := range []time.Duration{time.Second, time.Minute} {
		clock := kit.NewHookedClock()
		l, got := New[string](Options{Clock: clock}), new(kit.Recorder[string])
		require.NoError(t, l.Add("k", All(1), got.Record, Retain(retain)))
		clock.OnNow = func(time.Time) time.Time { clock.OnNow = nil; panic("clock") }
		require.PanicsWithValue(t, "clock", func() { l.Ack("k", 1) })
		require.Equal(t, EndReached, got.TakeOne(t).End)
		require.True(t, l.Has("k"))
		clock.Advance(retain)
		require.False(t, l.Has("k"), retain)
	}
}

func TestRetain_RetryRacingTheDecidingAckIsNotSentAgain(t *testing.T) {
	f := kit.NewKeyedFixture(Options{Capacity: 2})
	var reached atomic.Int32
	retrier := func() {
		if retry(t.Context(), f, "k").End == EndReached {
			reached.Add(1)
		}
	}
	kit.Race(kit.Rounds(4000), func() { retainAbandoned(t, f, "k"); f.Ack("k", 1) }, func() {
		require.EqualValues(t, 2, reached.Swap(0))
		f.Clock.Advance(retention)
		requireCapacityInUse(t, f, 0, 0, 0)
	}, retrier, retrier, func() { f.Ack("k", 2) })
}
