package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// OnEnd is told of every waiter, right before its callback, with no lock held.
func TestOnEnd_IsToldOfEachEndRightBeforeItsCallback(t *testing.T) {
	for _, ending := range Endings {
		for _, executor := range []func(func()){nil, func(run func()) { run() }} {
			var j journal
			var s *Stage
			s = NewStage(Options{Executor: executor, OnEnd: func(e Ended) {
				require.Equal(t, ending.End, e.End)
				require.Equal(t, OfThree.String(), e.Tally.Quorum().String())
				require.NotZero(t, s.Stats().Running)
				require.ErrorIs(t, s.Add("", Quorum{}, Ignore), ErrInvalidQuorum) // it may call anything
				s.Ack("nobody", 1)
				s.FailFunc(func(string) bool { return false }, nil)
				j.note("told of %v after %v", e.End, e.Waited)
			}})
			s.Park(t, "k", j.done("add"))
			s.Clock.Advance(time.Second)
			require.NoError(t, s.Join("k", j.done("join"), InSession(s.Session)))
			s.Clock.Advance(time.Second)
			ending.Run(s, "k")
			waited := min(s.Clock.Now().Sub(FakeStart), time.Hour)
			told := func(waited time.Duration) string { return fmt.Sprintf("told of %v after %v", ending.End, waited) }
			want := []string{told(waited), "add: " + ending.End.String(), told(waited - time.Second), "join: " + ending.End.String()}
			if ending.End == EndSession { // the last to enter is the first that it ends
				want = append(want[2:], want[:2]...)
			}
			require.Equal(t, want, j.take(), ending.Name)
			requireGauges(t, s.WaitingList, 0, 0, 0)
			Audit(t, s.WaitingList)
		}
	}
}

func TestOnEnd_OfAWaitComesAfterAllAreWoken(t *testing.T) {
	var waits []*waitResult
	var j journal
	s := NewStage(Options{Executor: func(run func()) { j.note("handed over"); run() }, OnEnd: func(e Ended) {
		for _, w := range waits {
			<-w.over
		}
		j.note("told")
	}})
	for range 3 {
		waits = append(waits, goWait(s, t.Context(), "k", OfThree, nil, OrJoin(), OnSettled(time.Hour, j.settled)))
	}
	require.Equal(t, 3, s.FailAll(ErrTest))
	require.Equal(t, []string{"told", "told", "told"}, j.take(), "a Wait needs no executor")
	requireGauges(t, s.WaitingList, 0, 1, 0)
	require.NoError(t, s.Close())
	require.Equal(t, []string{"handed over", "settled: acked [] refused [] missing [1 2 3]"}, j.take())
	requireGauges(t, s.WaitingList, 0, 0, 0)
	Audit(t, s.WaitingList)
}

// A list that has OnEnd reads the clock once more in each call that ends something, with no shard locked.
func TestOnEnd_ReadsTheClockOnceACall(t *testing.T) {
	for _, ending := range Endings {
		var readings [2]int32
		for i, onEnd := range []func(Ended){nil, func(Ended) {}} {
			clock := NewHandClock()
			s := &Stage{WaitingList: New[string](Options{Clock: clock, OnEnd: onEnd, Shards: Sized(128, 4)}), Clock: clock.FakeClock, Session: new(Session)}
			clock.Bend = func(now time.Time) time.Time {
				if s.WaitingList != nil {
					s.Len() // a reading under a lock would hang
				}
				return now
			}
			for n := range 20 {
				s.Park(t, fmt.Sprint(n), Ignore)
				require.NoError(t, s.Join(fmt.Sprint(n), Ignore, InSession(s.Session)))
			}
			readings[i] = -clock.Readings.Load()
			ending.Run(s, "7")
			readings[i] += clock.Readings.Load()
		}
		require.Equal(t, readings[0]+1, readings[1], ending.Name)
		if ending.End != EndTimedOut {
			require.Zero(t, readings[0], "%s reads no clock otherwise", ending.Name)
		}
	}
}

// The Wait that was woken lets an hour pass.
func TestOnEnd_OfAWaitReadsTheClockBeforeItIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := NewHandClock()
		var waited []time.Duration
		l := New[int](Options{Clock: clock, ManualSweep: true, OnEnd: func(e Ended) { waited = append(waited, e.Waited) }})
		go func() {
			_, _ = l.Wait(t.Context(), 1, OfThree, nil)
			clock.Advance(time.Hour)
		}()
		synctest.Wait()
		clock.Bend = func(time.Time) time.Time {
			synctest.Wait()
			return clock.FakeClock.Now()
		}
		require.True(t, l.Complete(1, nil))
		require.Equal(t, []time.Duration{0}, waited)
	})
}

func TestAck_ReadsNoClockWhateverElseTheListTells(t *testing.T) {
	clock := NewHandClock()
	l := New[int](Options{Clock: clock, Name: "writes", OnPanic: func(_, _ any, _ []byte) {}})
	require.NoError(t, l.Add(1, Majority(1), Ignore))
	before := clock.Readings.Load()
	require.Equal(t, AckDecided, l.Ack(1, 1))
	require.Equal(t, before, clock.Readings.Load())
}

// The claims are what counts: callbacks that take their time, and clocks that go back, change nothing.
func TestOnEnd_WaitedIsUpToTheClaim(t *testing.T) {
	clock := NewHandClock()
	h := new(holder)
	var waited []time.Duration
	l := New[int](Options{Clock: clock, Executor: h.submit, OnEnd: func(e Ended) { waited = append(waited, e.Waited) }})
	for key := range 3 {
		require.NoError(t, l.Add(key, OfThree, func(Outcome[int]) { clock.Advance(time.Minute) }, Timeout(Forever)))
	}
	clock.Advance(time.Second)
	clock.Skew.Store(int64(-time.Hour))
	require.NoError(t, l.Add(3, OfThree, Ignore, Timeout(Forever)))
	require.Equal(t, 4, l.FailAll(ErrTest))
	clock.Skew.Store(0)
	for len(h.runs) > 0 {
		h.next()
	}
	slices.Sort(waited)
	require.Equal(t, time.Duration(0), waited[0], "never negative")
	require.Equal(t, slices.Repeat([]time.Duration{waited[1]}, 3), waited[1:])
	require.LessOrEqual(t, waited[1], time.Second)
	Audit(t, l)
}

func TestOnEnd_ThatPanicsOrExitsDoesNotKeepTheCallbackAway(t *testing.T) {
	for _, told := range []Fate{Returns, Panics, Exits} {
		for _, done := range []Fate{Returns, Panics, Exits} {
			for _, recovers := range []bool{true, false} {
				for _, n := range []int{1, 2} { // ended alone, or in a batch
					var j journal
					opts := Options{OnEnd: func(Ended) { j.note("told"); told.Leave() }}
					if recovers {
						opts.OnPanic = func(_, _ any, _ []byte) {}
					}
					s := NewStage(opts)
					for range n {
						if !s.Has("k") {
							require.NoError(t, s.Add("k", OfThree, func(Outcome[string]) { j.note("done"); done.Leave() }))
						} else {
							require.NoError(t, s.Join("k", func(Outcome[string]) { j.note("done"); done.Leave() }))
						}
					}
					how, _ := OutcomeOf(func() { s.Complete("k", nil) })
					require.Equal(t, slices.Repeat([]string{"told", "done"}, n), j.take())
					want, counted := Returns, 0
					for _, f := range []Fate{told, done} {
						if f == Panics {
							counted += n
						}
						if f == Exits && want == Returns || f == Panics && !recovers {
							want = f
						}
					}
					require.Equal(t, want, how, "OnEnd %v, callback %v", told, done)
					require.EqualValues(t, counted, s.Stats().CallbackPanics)
					requireGauges(t, s.WaitingList, 0, 0, 0)
					Audit(t, s.WaitingList)
				}
			}
		}
	}
}

func TestOnEnd_OfAWaitThatPanicsOrExits(t *testing.T) {
	for _, told := range []Fate{Panics, Exits} {
		s := NewStage(Options{OnEnd: func(Ended) { told.Leave() }})
		wait := goWait(s, t.Context(), "k", OfThree, nil)
		require.NoError(t, s.Add("other", OfThree, Ignore))
		how, _ := OutcomeOf(func() { require.NoError(t, s.Close()) })
		require.Equal(t, told, how)
		<-wait.over
		require.Equal(t, EndClosed, wait.out.End)
		requireGauges(t, s.WaitingList, 0, 0, 0)
		require.EqualValues(t, map[Fate]int{Panics: 2, Exits: 0}[told], s.Stats().CallbackPanics)
		require.True(t, IsClosed(s.Done()))
	}
}

// A ctx of an hour bounds a Wait that asked for no Timeout. The sweeper has no part in it.
func TestWait_ItsContextAloneBoundsIt(t *testing.T) {
	for name, c := range map[string]struct {
		options []AddOption
		ctx     time.Duration // 0: no deadline
		want    time.Duration
		end     End
	}{
		"ctx alone":   {nil, time.Hour, time.Hour, EndCanceled},
		"no deadline": {nil, 0, 10 * time.Second, EndTimedOut},
		"Timeout":     {[]AddOption{Timeout(time.Minute)}, time.Hour, time.Minute, EndTimedOut},
		"OrJoin":      {[]AddOption{OrJoin()}, time.Hour, 10 * time.Second, EndTimedOut},
		"both":        {[]AddOption{OrJoin(), Timeout(Forever)}, time.Hour, time.Hour, EndCanceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{})
				ctx, cancel := context.WithCancel(t.Context())
				if c.ctx > 0 {
					ctx, cancel = context.WithTimeout(t.Context(), c.ctx)
				}
				defer cancel()
				start := time.Now()
				out, err := l.Wait(ctx, 1, OfThree, func() error {
					p, _ := l.Get(1)
					require.Equal(t, c.end == EndCanceled, p.Deadline.After(p.Since.AddDate(100, 0, 0)))
					return nil
				}, c.options...)
				require.InDelta(t, c.want, time.Since(start), float64(2*time.Millisecond))
				require.Equal(t, c.end, out.End)
				require.Equal(t, c.end == EndCanceled, err != nil && !strings.Contains(err.Error(), "timed out"), "%v", err)
				if c.end == EndCanceled {
					require.ErrorIs(t, err, context.DeadlineExceeded)
				}
			})
		})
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
				results[i].out, results[i].err = l.Wait(ctx, 1, OfThree, func() error { sent++; return nil }, OrJoin())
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
		Audit(t, l)
		require.NoError(t, l.Close())
	})
}

func TestOrJoin_ManyAskAndOneIsSent(t *testing.T) {
	n := Sized(1000, 50)
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{Capacity: n})
		var all sync.WaitGroup
		sent, values := 0, make(chan any, n)
		for range n {
			all.Go(func() {
				out, err := l.Wait(t.Context(), 7, OfThree, func() error { sent++; return nil }, OrJoin())
				require.NoError(t, err)
				values <- out.Value
			})
		}
		synctest.Wait()
		require.Equal(t, 1, sent)
		requireGauges(t, l, n, 0, 0)
		_, err := l.Wait(t.Context(), 7, OfThree, nil, OrJoin())
		require.ErrorIs(t, err, ErrFull)
		_, err = l.Wait(t.Context(), 7, OfThree, nil)
		require.ErrorIs(t, err, ErrDuplicateKey)
		Audit(t, l)
		require.True(t, l.Complete(7, "answer"))
		all.Wait()
		for range n {
			require.Equal(t, "answer", <-values)
		}
		require.EqualValues(t, n-1, l.Stats().Joined)
		Audit(t, l)
		require.NoError(t, l.Close())
	})
}

// A Wait joins only if it asks for that, and not while the list shuts down.
func TestOrJoin_IsNotMeantByATimeoutAndRefusedAfterShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		require.NoError(t, l.Add(1, OfThree, Ignore))
		_, err := l.Wait(t.Context(), 1, OfThree, nil, Timeout(time.Second))
		require.ErrorIs(t, err, ErrDuplicateKey)
		go func() { _ = l.Shutdown(t.Context()) }()
		synctest.Wait()
		_, err = l.Wait(t.Context(), 1, OfThree, nil, OrJoin())
		require.ErrorIs(t, err, ErrClosed)
		require.True(t, l.Complete(1, nil))
	})
}

// What a Wait that joins brings along is ignored, but not what makes no sense.
func TestOrJoin_IgnoresWhatBelongsToTheEntry(t *testing.T) {
	s := NewStage(Options{})
	require.NoError(t, s.Add("k", OfThree, Ignore, Note("first")))
	wait := func(q Quorum, opts ...AddOption) error {
		out, err := s.Wait(t.Context(), "k", q, func() error { t.Error("sent"); return nil }, append(opts, OrJoin())...)
		require.Zero(t, out.End)
		return err
	}
	require.ErrorIs(t, wait(Quorum{}), ErrInvalidQuorum)
	require.ErrorIs(t, wait(OfThree, Timeout(0)), ErrTimeout)
	require.ErrorIs(t, wait(OfThree, Remind(0, nil)), ErrInvalidOption)
	require.ErrorIs(t, s.Add("k", OfThree, Ignore, OrJoin()), ErrInvalidOption)
	s.PeerDown(8, ErrTest)
	w := goWait(s, t.Context(), "k", Majority(8), func() error { t.Error("sent"); return nil }, OrJoin(), Note("second"), Timeout(1),
		OnSettled(1, func(Tally) { t.Error("settled") }), Remind(1, func(Tally) time.Duration { t.Error("reminded"); return 0 }))
	s.Clock.Advance(time.Second)
	p, _ := s.Get("k")
	require.Equal(t, "first", p.Note)
	require.Equal(t, FakeStart.Add(10*time.Second), p.Deadline)
	require.Equal(t, AckNotMember, s.Ack("k", 8))
	require.True(t, s.Complete("k", 1))
	<-w.over
	require.NoError(t, w.err)
	require.Equal(t, OfThree.String(), w.out.Tally.Quorum().String())
	_, err := s.Wait(t.Context(), "k", Majority(8), nil, OrJoin())
	require.ErrorIs(t, err, ErrUnreachable, "nothing to join: it would have been the first")
	Audit(t, s.WaitingList)
}

func TestOptions_ThatMakeNoSenseNameTheirField(t *testing.T) {
	for field, opts := range map[string]Options{
		"Timeout":       {Timeout: -1},
		"SweepInterval": {SweepInterval: -time.Hour},
		"Capacity":      {Capacity: -1},
		"MaxBacklog":    {MaxBacklog: -1},
		"Shards":        {Shards: -1, Name: "orders"},
	} {
		for name, build := range map[string]func(){
			"New":              func() { New[int](opts) },
			"NewWatermarkList": func() { NewWatermarkList[int](0, opts) },
		} {
			func() {
				defer func() {
					complaint := recover()
					require.Contains(t, complaint, "Options."+field+" is negative", name)
					require.Contains(t, complaint, opts.Name)
				}()
				build()
				t.Errorf("%s took a negative %s", name, field)
			}()
		}
	}
}

func TestOptions_ZeroIsReadyToUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		before := time.Now()
		require.NoError(t, l.Add(1, OfThree, Ignore))
		p, _ := l.Get(1)
		require.Equal(t, 10*time.Second, p.Deadline.Sub(p.Since), "the default timeout")
		require.WithinRange(t, p.Since, before, time.Now())
	})
}

func TestAddOptions_TheLastOfAKindCountsAndSessionsAddUp(t *testing.T) {
	var a, b Session
	l := New[int](Options{Timeout: time.Minute, ManualSweep: true})
	defer l.Close()
	timeout := func(key int, opts ...AddOption) time.Duration {
		require.NoError(t, l.Add(key, OfThree, Ignore, opts...))
		p, _ := l.Get(key)
		return p.Deadline.Sub(p.Since)
	}
	require.Equal(t, time.Minute, timeout(1, InSession(&a)))
	require.Equal(t, time.Hour, timeout(2, Timeout(time.Second), InSession(&a), Timeout(time.Hour), InSession(&b)))
	require.Equal(t, time.Second, timeout(3, Timeout(-1), InSession(&b), Timeout(time.Second), InSession(nil)))
	require.Equal(t, 2, a.Len())
	require.Equal(t, 2, b.Len())
	require.Equal(t, time.Minute, timeout(4, InSession(&a), InSession(&a)))
	require.Equal(t, 3, a.Len(), "the same one twice is once")
	require.Equal(t, time.Minute, timeout(5, InSession(&a), InSession(&b), InSession(&b)))
	require.Equal(t, 3, b.Len())
}
