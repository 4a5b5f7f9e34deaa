package rules

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestWait_OnBothListsIsCanceledOrRejectedWhenItsContextEnds(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			f := build(Options{Capacity: 1, Clock: SystemClock()})
			cause := errors.New("client hung up")
			ctx, cancel := context.WithCancelCause(t.Context())
			var out Outcome[int]
			var err error
			go func() { out, err = f.wait(ctx, 15) }()
			synctest.Wait()
			require.Equal(t, 1, f.Len())
			cancel(cause)
			synctest.Wait()
			require.Equal(t, EndCanceled, out.End)
			require.Equal(t, 15, out.Key)
			require.Equal(t, err, out.Err)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, err, cause)
			require.NotErrorIs(t, err, ErrNotParked, "a request that was parked must not look rejected")
			require.Zero(t, f.Len(), "the canceled request must be removed")

			begun := time.Now()
			hourCtx, stop := context.WithTimeout(t.Context(), time.Hour)
			defer stop()
			go func() {
				time.Sleep(time.Minute)
				for p := range f.All() {
					assert.Greater(t, p.Deadline.Sub(begun), 100*365*24*time.Hour)
				}
			}()
			out, err = f.wait(hourCtx, 15)
			require.Equal(t, time.Hour, time.Since(begun), "the context's deadline must replace Options.Timeout")
			require.Equal(t, EndCanceled, out.End)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, out.Reason(), context.DeadlineExceeded)
			require.NotErrorIs(t, err, ErrTimeout)
			out, err = f.wait(hourCtx, 15)
			require.Zero(t, out.End, "a Wait whose context has expired must be rejected")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, ErrNotParked)
			require.EqualValues(t, 2, f.Stats().Canceled)

			require.Zero(t, f.reachUpTo(15), "a late response must not find a canceled request")
			require.NoError(t, f.Close())
			out, err = f.wait(t.Context(), 17)
			require.Zero(t, out.End)
			require.ErrorIs(t, err, ErrClosed)
			require.ErrorIs(t, err, ErrNotParked)
			f.checkIdle(t)
		})
	})
}

func TestWait_CanceledByItsContextReturnsTheCauseAndFreesTheKey(t *testing.T) {
	cause := errors.New("the client hung up")
	for name, begin := range map[string]func() (context.Context, context.CancelFunc){
		"deadline": func() (context.Context, context.CancelFunc) {
			return context.WithTimeoutCause(context.Background(), time.Second, cause)
		},
		"cancel": func() (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancelCause(context.Background())
			stop := context.AfterFunc(ctx, func() {})
			time.AfterFunc(time.Second, func() { cancel(cause) })
			return ctx, func() { stop() }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s Session
				l := New[int](Options{Capacity: 1})
				ctx, cancel := begin()
				defer cancel()
				out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error { l.AckWith(1, 1, "one"); return nil }, InSession(&s))
				require.Equal(t, EndCanceled, out.End)
				require.Equal(t, out.Err, err)
				require.ErrorIs(t, err, ctx.Err())
				require.ErrorIs(t, err, cause)
				require.NotErrorIs(t, err, ErrNotParked, "a request that was sent must not look rejected")
				require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(out.Tally.Responses()))
				require.Zero(t, s.Len())
				require.EqualValues(t, 1, l.Stats().Canceled)
				require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore), "the key and the capacity must be free")
				require.NoError(t, l.Close())
			})
		})
	}
}

func TestWait_IsRejectedIfItsContextHasEnded(t *testing.T) {
	cause := errors.New("cause")
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	l := New[int](Options{Timeout: time.Hour})
	out, err := l.Wait(ctx, 1, Quorum{}, func() error { t.Error("a rejected Wait must not call send"); return nil })
	require.Equal(t, Outcome[int]{Key: 1, Err: err}, out)
	require.ErrorIs(t, err, ErrNotParked)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, cause)
	require.NotErrorIs(t, err, ErrInvalidQuorum, "the context must be checked before the quorum")
	require.EqualValues(t, 1, l.Stats().Refused)
	require.Zero(t, l.Stats().Added)
}

func TestWait_ContextDeadlineReplacesTheListTimeoutUnlessAnOptionCapsIt(t *testing.T) {
	for name, c := range map[string]struct {
		options []AddOption
		ctx     time.Duration // the context's timeout, or 0 for none
		want    time.Duration
		end     End
	}{
		"no options":         {nil, time.Hour, time.Hour, EndCanceled},
		"no deadline":        {nil, 0, 10 * time.Second, EndTimedOut},
		"Timeout":            {[]AddOption{Timeout(time.Minute)}, time.Hour, time.Minute, EndTimedOut},
		"OrJoin":             {[]AddOption{OrJoin()}, time.Hour, 10 * time.Second, EndTimedOut},
		"Retain":             {[]AddOption{Retain(time.Minute)}, time.Hour, 10 * time.Second, EndTimedOut},
		"OrJoin and Forever": {[]AddOption{OrJoin(), Timeout(Forever)}, time.Hour, time.Hour, EndCanceled},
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
				out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error {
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

func TestWait_EndsAsCanceledAtTheContextDeadlineWhateverTheListTimeout(t *testing.T) {
	for _, k := range listKinds {
		for _, timeout := range []time.Duration{1, 2 * time.Second, Forever} {
			for _, left := range []time.Duration{time.Second, time.Hour} {
				synctest.Test(t, func(t *testing.T) {
					l := k.newList(Options{Timeout: timeout})
					defer l.Close()
					ctx, cancel := context.WithTimeout(t.Context(), left)
					defer cancel()
					out, err := l.wait(ctx, 11)
					require.Equal(t, EndCanceled, out.End, "%s: timeout %v, deadline in %v", k.name, timeout, left)
					require.ErrorIs(t, err, context.DeadlineExceeded)
					require.Equal(t, left, time.Since(out.Since))
				})
			}
		}
	}
}

func TestWait_ThatWasCanceledDoesNotBlockLaterAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		ctx, cancel := context.WithCancel(t.Context())
		waited := make(chan struct{})
		go func() {
			defer close(waited)
			out, err := l.Wait(ctx, 0, kit.MajorityOf3, nil)
			require.Equal(t, EndCanceled, out.End)
			require.ErrorIs(t, err, context.Canceled)
		}()
		synctest.Wait()
		for i := range 1000 {
			require.NoError(t, l.Add(1+i, kit.MajorityOf3, kit.Ignore))
		}
		cancel()
		<-waited
		for i := range 1001 { // the acks of key 0 would hang if they waited for the Wait
			l.Ack(i, 1)
			l.Ack(i, 2)
		}
		require.Zero(t, l.Len())
		require.EqualValues(t, 1000, l.Stats().Reached)
		require.EqualValues(t, 2, l.Stats().AcksUnknown)
		kit.CheckCounters(t, l)
		require.NoError(t, l.Close())
	})
}

func TestWait_LateCancellationDoesNotEndANewRequestWithTheSameKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outs kit.Recorder[int]
		l := New[int](Options{})
		ctx, cancel := context.WithCancel(t.Context())
		out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error {
			l.Fail(1, kit.ErrTest) // ends the Wait's request, and frees its key
			require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record))
			cancel()
			return errors.New("send fails too")
		})
		require.Equal(t, EndFailed, out.End)
		require.ErrorIs(t, err, kit.ErrTest)
		require.Empty(t, outs.Take())
		require.Equal(t, AckCounted, l.Ack(1, 1))
		require.Equal(t, AckDecided, l.Ack(1, 2))
		require.Equal(t, EndReached, outs.TakeOne(t).End)
		require.NoError(t, l.Close())
	})
}

// A detachedContext reports a deadline, but does not end when that deadline passes.
type detachedContext struct {
	context.Context
	deadline time.Time
}

func (c detachedContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestWait_TimesOutIfItsContextStaysLivePastItsDeadline(t *testing.T) {
	const timeout, year = 2 * time.Second, 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		left         time.Duration // the time until the context's deadline
		fake         bool
		skew         time.Duration // how far the fake clock is ahead of the system clock
		fakeDeadline bool          // the deadline is in the fake clock's time
	}{
		"system clock":         {left: time.Second},
		"distant deadline":     {left: time.Hour},
		"past deadline":        {left: -time.Second},
		"fake clock":           {left: time.Second, fake: true},
		"fake clock ahead":     {left: time.Second, fake: true, skew: year},
		"fake clock behind":    {left: time.Second, fake: true, skew: -year},
		"fake deadline ahead":  {left: time.Second, fake: true, skew: year, fakeDeadline: true},
		"fake deadline behind": {left: time.Second, fake: true, skew: -year, fakeDeadline: true},
	} {
		for _, done := range []string{"nil Done channel", "open Done channel"} {
			if done == "open Done channel" && name == "fake clock behind" {
				continue // to the list, this is an ordinary context with a deadline in a year
			}
			for _, k := range listKinds {
				t.Run(name+"/"+done+"/"+k.name, func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						opts, advance := Options{Timeout: timeout}, time.Sleep
						ctx := detachedContext{Context: context.Background(), deadline: time.Now().Add(c.left)}
						if c.fake {
							clock := NewFakeClock(time.Now().Add(c.skew))
							opts.Clock, advance = clock, clock.Advance
						}
						if c.fakeDeadline {
							ctx.deadline = ctx.deadline.Add(c.skew)
						}
						if done == "open Done channel" {
							ctx.Context = t.Context()
						}
						l, got := k.newList(opts), new(kit.Recorder[int])
						defer l.Close()
						go func() { out, _ := l.wait(ctx, 11); got.Record(out) }()
						synctest.Wait()
						advance(max(0, c.left))
						synctest.Wait()
						require.Empty(t, got.Take())
						advance(timeout + min(0, c.left))
						synctest.Wait()
						require.Equal(t, EndTimedOut, got.TakeOne(t).End)
					})
				})
			}
		}
	}
}

// The context's deadline is in 1 s, but the context never ends. The Wait must time out after a
// further Options.Timeout of 2 s, even if its entry has a later deadline.
func TestWait_WhoseContextOutlivesItsDeadlineTimesOutEvenIfTheEntryIsDueLater(t *testing.T) {
	for name, c := range map[string]struct {
		opts                      []AddOption
		joins, extend, entryStays bool
	}{
		"no options":        {},
		"a long Timeout":    {opts: []AddOption{Timeout(Forever)}},
		"a later reminder":  {opts: []AddOption{Remind(time.Hour, func(Tally) time.Duration { return 0 })}},
		"extended":          {extend: true},
		"Timeout, extended": {opts: []AddOption{Timeout(time.Second)}, extend: true},
		"joined":            {opts: []AddOption{OrJoin()}, joins: true, entryStays: true},
		"Retain":            {opts: []AddOption{Retain(time.Hour), Timeout(time.Hour)}, entryStays: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			for _, parent := range []context.Context{context.Background(), t.Context()} {
				l, start := New[int](Options{Timeout: 2 * time.Second}), time.Now()
				if c.joins {
					require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore, Timeout(time.Hour)))
				}
				out, err := l.Wait(detachedContext{parent, start.Add(time.Second)}, 1, kit.MajorityOf3, func() error {
					require.True(t, !c.extend || l.Extend(1, time.Hour))
					return nil
				}, c.opts...)
				require.ErrorIs(t, err, ErrTimeout, name)
				require.Equal(t, EndTimedOut, out.End, name)
				require.Equal(t, 3*time.Second, time.Since(start), name)
				require.Equal(t, c.entryStays, l.Has(1), name)
				kit.CheckCounters(t, l)
				require.NoError(t, l.Close())
			}
		})
	}
}

// The joined Wait leaves the entry due early, at a time when nothing is left to expire. The payload
// then changes how the entry stores its times.
func TestWait_IsUnaffectedByTheDeadlineOfAJoinedWaitThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, start := New[int](Options{Timeout: time.Second}), time.Now()
		long, cancelLong := context.WithTimeout(t.Context(), time.Hour)
		defer cancelLong()
		short, cancelShort := context.WithTimeout(t.Context(), time.Minute)
		defer cancelShort()
		_, err := l.Wait(long, 1, kit.MajorityOf3, func() error {
			joined, _ := l.Wait(short, 1, kit.MajorityOf3, nil, OrJoin())
			require.Equal(t, EndCanceled, joined.End)
			require.Equal(t, AckCounted, l.AckWith(1, 1, "payload"))
			return nil
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Hour, time.Since(start))
		kit.CheckCounters(t, l)
		require.NoError(t, l.Close())
	})
}

// A customErrContext returns err from Err once done is closed, even if err is nil.
type customErrContext struct {
	context.Context
	done chan struct{}
	err  error
}

func (c customErrContext) Done() <-chan struct{} { return c.done }

func (c customErrContext) Err() error {
	if kit.IsClosed(c.done) {
		return c.err
	}
	return nil
}

type listOfErrors []string

func (e listOfErrors) Error() string { return "several" }

// A detailedError has a comparable type, but == panics on it if details holds a slice.
type detailedError struct{ details any }

func (e detailedError) Error() string { return "detailed" }

func TestWait_ToleratesAContextWhoseErrIsNilOrNotComparable(t *testing.T) {
	for _, err := range []error{listOfErrors{"a", "b"}, detailedError{[]int{1}}, nil} {
		l := New[int](Options{Timeout: time.Hour})
		ctx := customErrContext{context.Background(), make(chan struct{}), err}
		out, got := l.Wait(ctx, 1, Majority(1), func() error { close(ctx.done); return nil })
		require.Equal(t, EndCanceled, out.End)
		require.Error(t, got)
		if err == nil {
			require.Equal(t, ErrNoReason, got)
		}
		require.Zero(t, l.Len())
		require.NoError(t, l.Add(2, Majority(1), kit.Ignore))
		require.Error(t, l.Shutdown(ctx))
	}
}

type panickingDoneContext struct{ context.Context }

func (panickingDoneContext) Done() <-chan struct{} { panic("ctx") }

func TestWait_ContextThatPanicsLeavesNothingParked(t *testing.T) {
	l := New[int](kit.ManualSweepOptions)
	ctx := panickingDoneContext{t.Context()}
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil) })
	require.Zero(t, l.Len())
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil, OrJoin()) })
	require.Equal(t, 1, l.Len(), "the request that the Wait joined must stay parked")
	require.EqualValues(t, 2, l.Stats().Canceled)
	kit.CheckCounters(t, l)
}

func TestWait_ConcurrentCancellationDoesNotEndANewRequestWithTheSameKey(t *testing.T) {
	l := New[int](Options{ManualSweep: true})
	var second atomic.Int32
	requests, results := make(chan context.Context), make(chan Outcome[int])
	parked := make(chan struct{})
	go func() {
		defer close(results)
		for ctx := range requests {
			out, _ := l.Wait(ctx, 1, Majority(1), func() error { parked <- struct{}{}; return nil })
			results <- out
		}
	}()
	var cancel context.CancelFunc
	kit.Race(kit.Rounds(20_000), func() {
		var ctx context.Context
		ctx, cancel = context.WithCancel(context.Background())
		second.Store(0)
		requests <- ctx
		<-parked
	}, func() {
		out := <-results
		require.Contains(t, []End{EndCanceled, EndReached}, out.End)
		require.Zero(t, second.Load())
		if l.Complete(1, nil) {
			require.EqualValues(t, 1, second.Load())
		}
		require.Zero(t, l.Len())
	},
		func() { cancel() },
		func() {
			l.Ack(1, 1)
			_ = l.Add(1, All(1, 2), func(Outcome[int]) { second.Add(1) })
		},
	)
	close(requests)
	<-results
	kit.CheckCounters(t, l)
}
