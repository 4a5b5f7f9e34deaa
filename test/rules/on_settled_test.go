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

// requireNotParked checks that nothing but answers, duplicates and closing sees the entry k, which settles.
func requireNotParked(t *testing.T, s *kit.KeyedFixture) {
	t.Helper()
	require.ErrorIs(t, s.Add("k", kit.MajorityOf3, kit.Ignore), ErrDuplicateKey)
	require.ErrorIs(t, s.Join("k", kit.Ignore), ErrDuplicateKey)
	_, err := s.Wait(t.Context(), "k", kit.MajorityOf3, nil, OrJoin())
	require.ErrorIs(t, err, ErrDuplicateKey)
	require.ErrorIs(t, err, ErrNotParked)
	require.False(t, s.Has("k"))
	_, found := s.Get("k")
	require.False(t, found)
	require.Empty(t, slices.Collect(s.All()))
	require.Empty(t, s.Oldest(5))
	require.False(t, s.Complete("k", nil))
	require.False(t, s.Fail("k", kit.ErrTest))
	require.False(t, s.Extend("k", 1))
	found, err = s.SetQuorum("k", Majority(1))
	require.NoError(t, err)
	require.False(t, found)
	require.Zero(t, s.FailAll(kit.ErrTest))
	require.Zero(t, s.FailFunc(func(string) bool { t.Error("asked"); return true }, kit.ErrTest))
	require.Zero(t, s.Sweep())
	require.Zero(t, s.Session.Len())
	requireGauges(t, s.WaitingList, 0, 1, 0)
}

func TestOnSettled_CountsAnswersUntilEveryMemberHasAnswered(t *testing.T) {
	acked, refused := "settled: acked [1 2 3] refused [] missing []", "settled: acked [1 2] refused [3] missing []"
	for _, last := range []struct {
		name, want string
		answer     func(s *kit.KeyedFixture)
	}{
		{"Ack", acked, func(s *kit.KeyedFixture) { require.Equal(t, AckCounted, s.Ack("k", 3)) }},
		{"AckWith", acked, func(s *kit.KeyedFixture) { require.Equal(t, AckCounted, s.AckWith("k", 3, "three")) }},
		{"AckBatch", acked, func(s *kit.KeyedFixture) { require.Zero(t, s.AckBatch([]string{"k"}, 3)) }},
		{"Nack", refused, func(s *kit.KeyedFixture) { require.Equal(t, AckCounted, s.Nack("k", 3, kit.ErrTest)) }},
		{"PeerDown", refused, func(s *kit.KeyedFixture) { require.Zero(t, s.PeerDown(3, kit.ErrTest)) }},
	} {
		t.Run(last.name, func(t *testing.T) {
			var j eventLog
			s := kit.NewKeyedFixture(Options{})
			require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("k"), OnSettled(time.Hour, func(tally Tally) {
				j.onSettled(tally)
				peer, decided := tally.Decider()
				require.True(t, decided)
				require.Equal(t, PeerID(2), peer, "whose answer ended it")
			}), InSession(s.Session), Note("note")))
			require.Equal(t, AckCounted, s.Ack("k", 1))
			require.Equal(t, AckDecided, s.Ack("k", 2))
			require.Equal(t, []string{"k: reached"}, j.take())
			requireGauges(t, s.WaitingList, 0, 1, 0)
			kit.CheckCounters(t, s.WaitingList)

			require.Equal(t, AckDuplicate, s.Ack("k", 2))
			require.Equal(t, AckDuplicate, s.Nack("k", 1, kit.ErrTest))
			require.Equal(t, AckNotMember, s.Ack("k", 9))
			s.PeerDown(9, kit.ErrTest)
			requireNotParked(t, s)
			last.answer(s)

			require.Equal(t, []string{last.want}, j.take())
			requireGauges(t, s.WaitingList, 0, 0, 0)
			require.Equal(t, AckUnknown, s.Ack("k", 3))
			require.EqualValues(t, 1, s.Stats().Added)
			require.EqualValues(t, 1, s.Stats().Reached)
			s.PeerUp(3)
			require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore), "the key is free")
			kit.CheckCounters(t, s.WaitingList)
			require.NoError(t, s.Close())
			require.Empty(t, j.take())
		})
	}
}

// A coordinator that writes hints when the quorum is reached writes one for each write whose third replica
// is merely a little later.
func TestHints_OnlyForWhoIsSilentUntilTheDeadline(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	hints := map[PeerID]int{}
	for i := range 1000 {
		key := fmt.Sprint(i)
		require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore, Timeout(2*time.Second), OnSettled(2*time.Second, func(tally Tally) {
			for peer := range tally.Missing() {
				hints[peer]++
			}
		})))
		s.Ack(key, 1)
		require.Equal(t, AckDecided, s.Ack(key, 2))
		if i > 0 && i != 501 {
			require.Equal(t, AckCounted, s.Ack(fmt.Sprint(i-1), 3), "a little later")
		}
		s.Clock.Advance(time.Millisecond)
	}
	s.Ack("999", 3)
	require.Empty(t, hints)
	s.Clock.Advance(time.Minute)
	require.Equal(t, map[PeerID]int{3: 1}, hints, "write 500")
	require.Zero(t, s.Stats().AcksUnknown)
	kit.CheckCounters(t, s.WaitingList)
}

func TestOnSettled_WithinCountsFromTheAdd(t *testing.T) {
	missing := "settled: acked [1 2] refused [] missing [3]"
	for _, manual := range []bool{false, true} {
		var j eventLog
		s := kit.NewKeyedFixture(Options{ManualSweep: manual})
		advance := func(d time.Duration) {
			s.Clock.Advance(d)
			if manual {
				require.Empty(t, j.take(), "acks and time alone settle nothing")
				require.Zero(t, s.Sweep(), "settling is no expiry")
			}
		}
		reach := func() {
			s.AckBatch([]string{"k"}, 1)
			require.Equal(t, 1, s.AckBatch([]string{"k"}, 2))
			require.Equal(t, []string{"k: reached"}, j.take())
		}
		add := func(within time.Duration) {
			require.NoError(t, s.Add("k", kit.MajorityOf3, j.callback("k"), Timeout(time.Minute), OnSettled(within, j.onSettled),
				Remind(4*time.Second, func(Tally) time.Duration { j.record("reminded"); return 0 })))
		}

		add(5 * time.Second) // over after the end
		s.Clock.Advance(2 * time.Second)
		reach()
		advance(3*time.Second - 1)
		require.Empty(t, j.take())
		advance(1)
		require.Equal(t, []string{missing}, j.take())

		add(time.Second) // over before the end: settles at the next sweep
		s.Clock.Advance(3 * time.Second)
		reach()
		requireGauges(t, s.WaitingList, 0, 1, 0)
		advance(0)
		require.Equal(t, []string{missing}, j.take())

		add(Forever) // never over
		reach()
		advance(1000 * time.Hour)
		requireGauges(t, s.WaitingList, 0, 1, 0)
		s.Ack("k", 3)
		require.Equal(t, []string{"settled: acked [1 2 3] refused [] missing []"}, j.take())
		kit.CheckCounters(t, s.WaitingList)
		s.Clock.Advance(0)
		require.Zero(t, s.Clock.Armed(), "nothing is left to wait for")
	}
}

func TestOnSettled_OnTheSystemClock(t *testing.T) {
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

// The entry ends in each way there is, with its time over before, then, or long after.
func TestOnSettled_FollowsEveryEndOnce(t *testing.T) {
	for _, ending := range kit.Endings {
		for _, within := range []time.Duration{time.Minute, time.Hour, 2 * time.Hour, Forever} {
			var j eventLog
			s := kit.NewKeyedFixture(Options{Capacity: 1})
			require.NoError(t, s.Add("k", AtLeast(2, 1, 2, 3, 4), j.callback("k"), OnSettled(within, j.onSettled),
				InSession(s.Session), Timeout(time.Hour)))
			s.Nack("k", 4, kit.ErrTest)
			ending.Run(s, "k")
			lines := j.take()
			require.Equal(t, "k: "+ending.End.String(), lines[0], ending.Name)
			if ending.End == EndClosed || ending.End == EndTimedOut && within <= time.Hour {
				require.Len(t, lines, 2, "%s settles at once after %v", ending.Name, within)
			} else {
				require.Len(t, lines, 1, "%s %v", ending.Name, within)
				requireGauges(t, s.WaitingList, 0, 1, 0)
				s.Clock.Advance(2 * time.Hour)
				if within == Forever {
					require.Empty(t, j.take())
					require.NoError(t, s.Close())
				}
				lines = append(lines, j.take()...)
				require.Len(t, lines, 2, "%s %v", ending.Name, within)
			}
			require.Contains(t, lines[1], "settled: ")
			require.Contains(t, lines[1], "4", "the refusal is in it")
			require.NoError(t, s.Close())
			requireGauges(t, s.WaitingList, 0, 0, 0)
			kit.CheckCounters(t, s.WaitingList)
			require.True(t, kit.IsClosed(s.Done()))
			require.Empty(t, j.take())
		}
	}
}

func TestOnSettled_AtTheEndIfEverybodyHasAnsweredOrNobodyCan(t *testing.T) {
	wide := kit.PeerRange(1, 100)
	for name, c := range map[string]struct {
		quorum Quorum
		run    func(s *kit.KeyedFixture)
		end    End
	}{
		"all of three":  {All(1, 2, 3), func(s *kit.KeyedFixture) { s.Ack("k", 1); s.Nack("k", 1, nil); s.Ack("k", 2); s.Ack("k", 3) }, EndReached},
		"the last nack": {All(1, 2, 3), func(s *kit.KeyedFixture) { s.Ack("k", 1); s.Ack("k", 2); s.Nack("k", 3, kit.ErrTest) }, EndUnreachable},
		"third is down": {kit.MajorityOf3, func(s *kit.KeyedFixture) { s.PeerDown(3, kit.ErrTest); s.Ack("k", 1); s.Ack("k", 2) }, EndReached},
		"all down":      {kit.MajorityOf3, func(s *kit.KeyedFixture) { s.PeerDown(1, kit.ErrTest); s.Ack("k", 2); s.PeerDown(3, kit.ErrTest) }, EndUnreachable},
		"answered":      {Answered(All(1, 2)), func(s *kit.KeyedFixture) { s.Nack("k", 1, kit.ErrTest); s.Ack("k", 2) }, EndReached},
		"no members":    {External(), func(s *kit.KeyedFixture) { s.Complete("k", 1) }, EndCompleted},
		"a hundred": {All(wide...), func(s *kit.KeyedFixture) {
			for _, p := range wide {
				s.Ack("k", p)
			}
		}, EndReached},
	} {
		var j eventLog
		s := kit.NewKeyedFixture(Options{})
		require.NoError(t, s.Add("k", c.quorum, j.callback("k"), OnSettled(time.Hour, j.onSettled)))
		c.run(s)
		lines := j.take()
		require.Len(t, lines, 2, name)
		require.Equal(t, "k: "+c.end.String(), lines[0], name)
		require.Contains(t, lines[1], "missing []", name)
		requireGauges(t, s.WaitingList, 0, 0, 0)
		kit.CheckCounters(t, s.WaitingList)
	}
}

func TestOnSettled_HoldsOnePlaceUntilItSettles(t *testing.T) {
	s := kit.NewKeyedFixture(Options{Capacity: 3})
	next := make([]error, 0, 2)
	for _, key := range []string{"a", "b"} {
		require.NoError(t, s.Add(key, kit.MajorityOf3, kit.Ignore, OnSettled(time.Minute, func(Tally) {
			next = append(next, s.Add(key, kit.MajorityOf3, kit.Ignore)) // key and place are free
		})))
	}
	require.NoError(t, s.Join("a", kit.Ignore))
	require.ErrorIs(t, s.Join("b", kit.Ignore), ErrFull)
	require.Equal(t, 3, s.FailAll(kit.ErrTest), "two waiters of a, one of b")
	require.NoError(t, s.Add("c", kit.MajorityOf3, kit.Ignore), "the joiner's place is free")
	require.ErrorIs(t, s.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	require.True(t, s.Complete("c", nil))
	require.NoError(t, s.Add("c", kit.MajorityOf3, kit.Ignore, OnSettled(time.Hour, func(Tally) {})))
	require.True(t, s.Complete("c", nil))
	require.ErrorIs(t, s.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	requireGauges(t, s.WaitingList, 0, 3, 0) // ErrFull with nothing parked
	kit.CheckCounters(t, s.WaitingList)
	s.Clock.Advance(time.Minute)
	require.Equal(t, []error{nil, nil}, next)
	requireGauges(t, s.WaitingList, 2, 1, 0)
	require.ErrorIs(t, s.Add("d", kit.MajorityOf3, kit.Ignore), ErrFull)
	kit.CheckCounters(t, s.WaitingList)
	require.NoError(t, s.Close())
}

func TestOnSettled_ShutdownWaitsForItAndCloseDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			patience, within, want time.Duration
		}{
			{time.Hour, time.Minute, time.Minute}, // it settles by itself
			{time.Second, time.Hour, time.Second}, // patience ends, and nothing is given back
			{0, time.Hour, 0},
		} {
			var j eventLog
			l := New[string](Options{})
			start := time.Now()
			require.NoError(t, l.Add("k", kit.MajorityOf3, j.callback("k"), OnSettled(c.within, func(tally Tally) {
				require.WithinRange(t, time.Now(), start.Add(c.want), start.Add(c.want+2*time.Millisecond))
				require.False(t, kit.IsClosed(l.Done()))
				j.onSettled(tally)
			})))
			ctx, cancel := context.WithTimeout(t.Context(), c.patience)
			defer cancel()
			if c.patience == 0 {
				l.AckBatch([]string{"k"}, 1)
				l.AckBatch([]string{"k"}, 2)
				require.NoError(t, l.Close())
			} else {
				time.AfterFunc(time.Millisecond, func() { l.Ack("k", 1); l.Ack("k", 2) }) // while it shuts down
				require.NoError(t, l.Shutdown(ctx))
			}
			<-l.Done()
			require.Equal(t, []string{"k: reached", "settled: acked [1 2] refused [] missing [3]"}, j.take())
			require.ErrorIs(t, l.Add("k", kit.MajorityOf3, kit.Ignore), ErrClosed, "it comes before the duplicate")
			kit.CheckCounters(t, l)
		}
	})
}

// The timer is armed for the deadlines of the requests, which are later than the times at which they settle.
func TestOnSettled_OfSeveralThatEndAtOnceEachSettlesOnTime(t *testing.T) {
	var j eventLog
	s := kit.NewKeyedFixture(Options{})
	keys := []string{"five", "one", "nine"}
	for i, within := range []time.Duration{5, 1, 9} {
		require.NoError(t, s.Add(keys[i], AtLeast(1, 1, 2), kit.Ignore, OnSettled(within*time.Second, func(Tally) { j.record("%s", keys[i]) })))
	}
	require.Equal(t, 3, s.AckBatch(keys, 1))
	for _, step := range []struct {
		pause time.Duration
		want  string
	}{{1, "one"}, {4, "five"}, {4, "nine"}} {
		s.Clock.Advance(step.pause*time.Second - 1)
		require.Empty(t, j.take())
		s.Clock.Advance(1)
		require.Equal(t, []string{step.want}, j.take())
	}
	kit.CheckCounters(t, s.WaitingList)
}

func TestOnSettled_OfAWaitThatAllHaveAnsweredOrWhoseTimeIsShort(t *testing.T) {
	s := kit.NewKeyedFixture(Options{})
	settled := 0
	for _, within := range []time.Duration{1, time.Hour} {
		_, err := s.Wait(t.Context(), "k", AtLeast(2, 1, 2, 3), func() error {
			if within > 1 {
				s.Nack("k", 3, kit.ErrTest)
			}
			require.Equal(t, AckCounted, s.Ack("k", 1))
			require.Equal(t, AckDecided, s.Ack("k", 2))
			return nil
		}, OnSettled(within, func(Tally) { settled++ }))
		require.NoError(t, err)
		if within == 1 {
			require.Zero(t, settled)
			s.Clock.Advance(1)
		}
		require.Equal(t, 1, settled, within)
		settled = 0
	}
	requireGauges(t, s.WaitingList, 0, 0, 0)
	kit.CheckCounters(t, s.WaitingList)
}

// A peer that came back before the entry has settled is waited for again.
func TestOnSettled_PeerUpTakesTheDownBack(t *testing.T) {
	var j eventLog
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", AtLeast(2, 1, 2, 3, 4), j.callback("k"), OnSettled(time.Hour, j.onSettled)))
	s.PeerDown(3, kit.ErrTest)
	s.AckBatch([]string{"k"}, 1)
	s.AckBatch([]string{"k"}, 2)
	s.PeerUp(3)
	s.Ack("k", 4)
	require.Equal(t, []string{"k: reached"}, j.take())
	s.PeerDown(3, kit.ErrTest)
	require.Equal(t, []string{"settled: acked [1 2 4] refused [3] missing []"}, j.take())
	kit.CheckCounters(t, s.WaitingList)
}

// Each of the three answers in one batch: the first ends the entry, or settles it, and the others repeat it.
func TestOnSettled_ARepeatedKeyIsADuplicateAlsoIfItHasSettled(t *testing.T) {
	var j eventLog
	s := kit.NewKeyedFixture(Options{})
	require.NoError(t, s.Add("k", Majority(1, 2), j.callback("k"), OnSettled(time.Hour, j.onSettled)))
	require.NoError(t, s.Add("other", All(1, 2, 3), kit.Ignore))
	require.True(t, s.Complete("k", nil))
	require.Zero(t, s.AckBatch([]string{"k", "k", "other"}, 1))
	require.EqualValues(t, 1, s.Stats().AcksDuplicate)
	require.Zero(t, s.AckBatch([]string{"k", "k", "other", "k"}, 2))
	require.EqualValues(t, 3, s.Stats().AcksDuplicate)
	require.Zero(t, s.Stats().AcksUnknown)
	require.Equal(t, []string{"k: completed", "settled: acked [1 2] refused [] missing []"}, j.take())
}

// done settles the entry itself, in the middle, and then leaves in every way it can.
func TestOnSettled_NotBeforeEveryDoneIsBack(t *testing.T) {
	for _, how := range []kit.Termination{kit.Returns, kit.Panics, kit.Goexits} {
		for _, recovers := range []bool{true, false} {
			var j eventLog
			opts := Options{}
			if recovers {
				opts.OnPanic = func(_, _ any, _ []byte) { j.record("panic") }
			}
			s := kit.NewKeyedFixture(opts)
			require.NoError(t, s.Add("k", kit.MajorityOf3, func(Outcome[string]) {
				require.Equal(t, AckCounted, s.Ack("k", 3))
				requireGauges(t, s.WaitingList, 0, 0, 3) // both callbacks, and f
				require.NoError(t, s.Add("k", kit.MajorityOf3, kit.Ignore), "its key is free")
				j.record("first ends")
				how.Perform()
			}, OnSettled(time.Hour, j.onSettled)))
			require.NoError(t, s.Join("k", func(Outcome[string]) { j.record("second ends"); how.Perform() }))
			s.Ack("k", 1)
			ended, _ := kit.TerminationOf(func() { s.Ack("k", 2) })
			want, counted := []string{"first ends", "second ends", "settled: acked [1 2 3] refused [] missing []"}, 0
			if how == kit.Panics {
				counted = 2
				if recovers {
					want = slices.Insert(slices.Insert(want, 1, "panic"), 3, "panic")
				}
			}
			require.Equal(t, want, j.take())
			require.Equal(t, how == kit.Panics && recovers, how != ended)
			require.EqualValues(t, counted, s.Stats().CallbackPanics)
			requireGauges(t, s.WaitingList, 1, 0, 0)
			kit.CheckCounters(t, s.WaitingList)
		}
	}
}

// f waits for a goroutine that the Wait has come back to.
func TestOnSettled_NotBeforeTheWaitIsWoken(t *testing.T) {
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

func TestOnSettled_ThatPanicsOrExitsIsOver(t *testing.T) {
	for _, how := range []kit.Termination{kit.Panics, kit.Goexits} {
		s := kit.NewKeyedFixture(Options{})
		called := 0
		for i := range 10 {
			require.NoError(t, s.Add(fmt.Sprint(i), kit.MajorityOf3, kit.Ignore, OnSettled(time.Minute, func(Tally) { called++; how.Perform() })))
		}
		s.FailAll(kit.ErrTest)
		requireGauges(t, s.WaitingList, 0, 10, 0)
		ended, _ := kit.TerminationOf(func() { require.NoError(t, s.Close()) })
		require.Equal(t, how, ended, "it goes on in the caller")
		require.Equal(t, 10, called)
		requireGauges(t, s.WaitingList, 0, 0, 0)
		require.EqualValues(t, map[kit.Termination]int{kit.Panics: 10, kit.Goexits: 0}[how], s.Stats().CallbackPanics)
		require.True(t, kit.IsClosed(s.Done()))
	}
}

// The function of OnSettled may take long: it writes hints. What the callback has captured is free by then.
func TestOnSettled_KeepsNoCallbackThatIsOver(t *testing.T) {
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

func TestSettlingIsClaimedByOneOfTheLastTwoAnswers(t *testing.T) {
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
		require.False(t, early.Load(), "settled before its callback was back")
		require.Zero(t, list.Stats().Settling)
	}, first, second)
	kit.CheckCounters(t, list)
}

func TestSettlingIsClaimedByItsSweepOrItsLastAnswer(t *testing.T) {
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

// The deciding ack, the last one, the sweep, PeerDown and Close meet.
func TestOnSettled_ExactlyOnceWhoeverSettlesIt(t *testing.T) {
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
					t.Error("called before both callbacks were back")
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
