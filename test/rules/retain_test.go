package rules

import (
	"context"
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

// retry is a Wait with OrJoin that ends as EndSendFailed if it sends.
func retry(ctx context.Context, s *kit.KeyedFixture, key string, opts ...AddOption) Outcome[string] {
	out, _ := s.Wait(ctx, key, kit.MajorityOf3, func() error { return kit.ErrTest }, append(opts, OrJoin())...)
	return out
}

func TestRetain_RetriesGetTheFirstOutcome(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End != EndReached && ending.End != EndCompleted {
			continue
		}
		t.Run(ending.Name, func(t *testing.T) {
			var waited []time.Duration
			s, got := kit.NewKeyedFixture(Options{OnEnd: func(e Ended) { waited = append(waited, e.Waited) }}), new(kit.Recorder[string])
			require.NoError(t, s.Add("k", kit.MajorityOf3, got.Record, Retain(retention)))
			s.Clock.Advance(time.Second)
			ending.Run(s, "k")
			want := got.TakeOne(t)
			s.PeerDown(2, kit.ErrTest)
			s.PeerDown(3, kit.ErrTest)

			s.Clock.Advance(retention - 1)
			want.Since = s.Clock.Now()
			require.NoError(t, s.Join("k", got.Record, InSession(s.Session)))
			require.Equal(t, want, got.TakeOne(t))
			require.Equal(t, want, retry(t.Context(), s, "k", Retain(time.Hour)))
			st := s.Stats()
			require.Equal(t, []uint64{3, 2, 3}, []uint64{st.Added, st.Joined, kit.EndedAs(st, ending.End)})
			require.Equal(t, []time.Duration{time.Second, 0, 0}, waited)
			require.Zero(t, s.Session.Len())

			s.Clock.Advance(1)
			require.ErrorIs(t, s.Join("k", kit.Ignore), ErrUnknownKey, "retries do not extend the retention")
			requireCapacityInUse(t, s, 0, 0, 0)
		})
	}
}

func TestRetain_RetryRunsOnTheExecutor(t *testing.T) {
	var run func()
	s, got := kit.NewKeyedFixture(Options{Executor: func(f func()) { run = f }}), new(kit.Recorder[string])
	require.NoError(t, s.Add("k", All(1), got.Record, Retain(retention)))
	s.Ack("k", 1)
	run()
	first := got.TakeOne(t)
	s.Clock.Advance(time.Second)
	require.NoError(t, s.Join("k", got.Record))
	require.Empty(t, got.Take())
	run()
	require.Equal(t, first.Tally, got.TakeOne(t).Tally)
}

func TestRetain_OutcomeKeepsItsKeyButIsNotParked(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, s, "k")
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.True(t, s.Has("k"))
	_, found := s.Get("k")
	require.False(t, found)
	found, _ = s.SetQuorum("k", kit.MajorityOfOthers)
	require.False(t, found)
	require.Empty(t, slices.Collect(s.All()))
	require.False(t, s.Complete("k", nil) || s.Extend("k", 0) || s.Fail("k", nil))
	require.Zero(t, s.FailAll(nil))
	s.FailFunc(func(string) bool { t.Error("FailFunc saw the outcome"); return true }, nil)
	require.Equal(t, AckUnknown, s.Ack("k", 3))
	require.Equal(t, AckUnknown, s.NackAs("k", 3, nil, Fatal))
	require.Equal(t, EndReached, retry(t.Context(), s, "k").End)
}

func TestRetain_OutcomeStaysUntilASweep(t *testing.T) {
	s := kit.NewKeyedFixture(kit.ManualSweepOptions)
	retainSucceeded(t, s, "k")
	s.Clock.Advance(time.Hour)
	require.Equal(t, EndReached, retry(t.Context(), s, "k").End)
	require.Zero(t, s.Sweep())
	require.False(t, s.Has("k"))
}

func TestRetain_OutcomeStaysWhileTheEntrySettles(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	retainSucceeded(t, s, "k", OnSettled(time.Hour, func(Tally) {}))
	s.Clock.Advance(2 * retention)
	requireCapacityInUse(t, s, 0, 1, 0)
	require.True(t, s.Has("k"))
	require.Equal(t, AckCounted, s.Ack("k", 3))
	requireCapacityInUse(t, s, 0, 0, 1)
	require.Equal(t, []PeerID{1, 2}, slices.Collect(retry(t.Context(), s, "k").Tally.Acked()), "the tally as of the end")
	s.Clock.Advance(0)
	requireCapacityInUse(t, s, 0, 0, 0)
}

func TestRetain_EntryWithoutAWaiterIsParked(t *testing.T) {
	s, reminded := kit.NewKeyedFixture(Options{}), 0
	retainAbandoned(t, s, "k", Note("note"), Remind(time.Second, func(Tally) time.Duration { reminded++; return 0 }))
	require.True(t, s.Has("k"))
	p, _ := s.Get("k")
	require.Equal(t, "note", p.Note)
	require.Len(t, slices.Collect(s.All()), 1)
	require.Len(t, s.Oldest(5), 1)
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.True(t, s.Extend("k", time.Hour))
	s.Clock.Advance(time.Hour - 1)
	require.Equal(t, 1, reminded)
	require.True(t, s.Fail("k", kit.ErrTest))
}

func TestRetain_EntryWithoutAWaiterSettlesButIsNoRequest(t *testing.T) {
	for _, ending := range kit.Endings {
		if ending.End == EndSession {
			continue
		}
		t.Run(ending.Name, func(t *testing.T) {
			var observed, settled []End
			s := kit.NewKeyedFixture(Options{OnEnd: func(e Ended) { observed = append(observed, e.End) }})
			retainAbandoned(t, s, "k", OnSettled(time.Second, func(t Tally) { settled = append(settled, t.End()) }))
			requireCapacityInUse(t, s, 0, 0, 1)
			ending.Run(s, "k")
			s.Clock.Advance(time.Second)
			require.Equal(t, []End{ending.End}, settled)
			require.Equal(t, []End{EndCanceled}, observed)
			require.EqualValues(t, 1, kit.TotalEnded(s.Stats()))
			require.Equal(t, ending.End == EndReached || ending.End == EndCompleted, s.Has("k"), "only a success is retained")
			kit.CheckCounters(t, s.WaitingList)
		})
	}
}

func TestRetain_SessionEndsOnlyItsWaiter(t *testing.T) {
	s, got := kit.NewKeyedFixture(Options{}), new(kit.Recorder[string])
	require.NoError(t, s.Add("k", kit.MajorityOf3, got.Record, InSession(s.Session), Retain(retention)))
	require.Equal(t, 1, s.Session.End(kit.ErrTest))
	require.Equal(t, EndSession, got.TakeOne(t).End)
	requireCapacityInUse(t, s, 0, 0, 1)
	require.Zero(t, s.FailAll(kit.ErrTest))
	requireCapacityInUse(t, s, 0, 0, 0)
}

func TestRetain_InvalidUses(t *testing.T) {
	s, w := kit.NewKeyedFixture(Options{}), NewWatermarkList(0, kit.ManualSweepOptions)
	s.Park(t, "parked", kit.Ignore)
	_, waitErr := w.Wait(t.Context(), 1, Retain(retention))
	for name, err := range map[string]error{
		"zero":           s.Add("k", kit.MajorityOf3, kit.Ignore, Retain(0)),
		"negative":       retry(t.Context(), s, "k", Retain(-1)).Err,
		"Join":           s.Join("parked", kit.Ignore, Retain(retention)),
		"watermark Add":  w.Add(1, kit.Ignore, Retain(retention)),
		"watermark Wait": waitErr,
	} {
		require.ErrorIs(t, err, ErrInvalidOption, name)
		require.ErrorContains(t, err, "Retain", name)
	}
	requireCapacityInUse(t, s, 1, 0, 0)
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
	s := kit.NewKeyedFixture(Options{})
	require.Equal(t, EndSendFailed, retry(t.Context(), s, "k", Retain(retention)).End)
	requireCapacityInUse(t, s, 0, 0, 0)

	leaveAndFail := func() error { s.Session.End(nil); return kit.ErrTest }
	out, _ := s.Wait(t.Context(), "k", kit.MajorityOf3, leaveAndFail, InSession(s.Session), Retain(retention))
	require.Equal(t, EndSession, out.End)
	requireCapacityInUse(t, s, 0, 0, 0)
}

func TestRetain_IsIgnoredInAWaitThatJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := kit.NewKeyedFixture(Options{})
		s.Park(t, "k", kit.Ignore)
		time.AfterFunc(time.Second, func() { s.Complete("k", nil) })
		require.Equal(t, EndCompleted, retry(t.Context(), s, "k", Retain(retention)).End)
		require.False(t, s.Has("k"))
	})
}

func TestRetain_ReturnedCountsLeaveOutAnEntryWithoutAWaiter(t *testing.T) {
	for name, end := range map[string]func(*kit.KeyedFixture) int{
		"AckBatch": func(s *kit.KeyedFixture) int { s.Ack("k", 1); return s.AckBatch([]string{"k"}, 2) },
		"PeerDown": func(s *kit.KeyedFixture) int { s.Nack("k", 1, nil); return s.PeerDown(2, nil) },
		"FailFunc": func(s *kit.KeyedFixture) int { return s.FailFunc(func(string) bool { return true }, nil) },
		"Sweep":    func(s *kit.KeyedFixture) int { s.Clock.Advance(time.Hour); return s.Sweep() },
	} {
		s := kit.NewKeyedFixture(kit.ManualSweepOptions)
		retainAbandoned(t, s, "k")
		require.Zero(t, end(s), name)
		require.Empty(t, s.Oldest(1), name)
	}
}

func TestRetain_ShutdownWaitsForAnEntryWithoutAWaiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, start := kit.NewKeyedFixture(Options{}), time.Now()
		retainAbandoned(t, s, "k")
		time.AfterFunc(time.Second, func() { s.Complete("k", nil) })
		require.NoError(t, s.Shutdown(t.Context()))
		require.Equal(t, time.Second, time.Since(start))
		<-s.Done()

		s = kit.NewKeyedFixture(Options{})
		retainAbandoned(t, s, "k")
		require.NoError(t, s.Shutdown(canceledContext()), "no request was aborted")
		<-s.Done()
	})
}

func TestRetain_EndedCtxOrSessionOrClosingListRejectsARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := kit.NewKeyedFixture(Options{})
		defer s.Close()
		retainSucceeded(t, s, "k", OnSettled(time.Hour, func(Tally) {}))
		require.ErrorIs(t, retry(canceledContext(), s, "k").Err, context.Canceled)
		s.Session.End(nil)
		require.ErrorIs(t, s.Join("k", kit.Ignore, InSession(s.Session)), ErrSessionEnded)
		go s.Shutdown(t.Context())
		synctest.Wait()
		require.ErrorIs(t, s.Join("k", kit.Ignore), ErrClosed)
		require.EqualValues(t, 3, s.Stats().Refused)
	})
}

func TestRetain_ShutdownAndCloseDropOutcomes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, stop := range []func(*kit.KeyedFixture) error{(*kit.KeyedFixture).Close, func(s *kit.KeyedFixture) error { return s.Shutdown(t.Context()) }} {
			s := kit.NewKeyedFixture(Options{})
			retainSucceeded(t, s, "k")
			require.NoError(t, stop(s))
			<-s.Done()
			requireCapacityInUse(t, s, 0, 0, 0)
			require.Zero(t, s.Clock.Armed())
		}
	})
}

func TestRetain_LateAcksDoNotRetainAFailure(t *testing.T) {
	s := kit.NewKeyedFixture(Options{Timeout: time.Second})
	retainAbandoned(t, s, "k", OnSettled(time.Hour, func(Tally) {}))
	s.Clock.Advance(time.Second)
	s.Ack("k", 1)
	s.Ack("k", 2)
	require.ErrorIs(t, retry(t.Context(), s, "k").Err, ErrDuplicateKey)
	s.Ack("k", 3)
	require.Equal(t, EndSendFailed, retry(t.Context(), s, "k").End, "it is sent again")
}

func TestRetain_CountsFromTheEndInABatchWithOthers(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("kept", All(1), kit.Ignore, Retain(1)))
	require.NoError(t, s.Add("plain", All(1), kit.Ignore))
	s.Clock.Advance(time.Second)
	require.Equal(t, 2, s.AckBatch([]string{"kept", "plain"}, 1))
	s.Sweep()
	require.True(t, s.Has("kept"))
	s.Clock.Advance(1)
	require.False(t, s.Has("kept"))
}

func TestRetain_OutcomeExpiresAfterTheClockHasPanicked(t *testing.T) {
	for _, retain := range []time.Duration{time.Second, time.Minute} { // shorter and longer than the timeout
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
	s := kit.NewKeyedFixture(Options{Capacity: 2})
	var reached atomic.Int32
	retrier := func() {
		if retry(t.Context(), s, "k").End == EndReached {
			reached.Add(1)
		}
	}
	kit.Race(kit.Rounds(4000), func() { retainAbandoned(t, s, "k"); s.Ack("k", 1) }, func() {
		require.EqualValues(t, 2, reached.Swap(0))
		s.Clock.Advance(retention)
		requireCapacityInUse(t, s, 0, 0, 0)
	}, retrier, retrier, func() { s.Ack("k", 2) })
}
