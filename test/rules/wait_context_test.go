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

func TestWait_EndsWithItsContextAndWithNothingElse(t *testing.T) {
	onBoth(t, func(t *testing.T, build func(Options) *fixture) {
		synctest.Test(t, func(t *testing.T) {
			s := build(Options{Capacity: 1, Clock: SystemClock()})
			cause := errors.New("client hung up")
			ctx, cancel := context.WithCancelCause(t.Context())
			var out Outcome[int]
			var err error
			go func() { out, err = s.wait(ctx, 15) }()
			synctest.Wait()
			require.Equal(t, 1, s.Len())
			cancel(cause)
			synctest.Wait()
			require.Equal(t, EndCanceled, out.End)
			require.Equal(t, 15, out.Key)
			require.Equal(t, err, out.Err)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, err, cause)
			require.NotErrorIs(t, err, ErrNotParked, "it was parked")
			require.Zero(t, s.Len(), "and is gone")

			begun := time.Now()
			hour, stop := context.WithTimeout(t.Context(), time.Hour)
			defer stop()
			go func() {
				time.Sleep(time.Minute)
				for p := range s.All() {
					assert.Greater(t, p.Deadline.Sub(begun), 100*365*24*time.Hour)
				}
			}()
			out, err = s.wait(hour, 15)
			require.Equal(t, time.Hour, time.Since(begun), "its ctx alone bounds it")
			require.Equal(t, EndCanceled, out.End)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, ErrTimeout)
			out, err = s.wait(hour, 15)
			require.Zero(t, out.End, "over before it was parked")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, ErrNotParked)
			require.EqualValues(t, 2, s.Stats().Canceled)

			require.Zero(t, s.reachUpTo(15), "nobody is bothered by what comes too late")
			require.NoError(t, s.Close())
			out, err = s.wait(t.Context(), 17)
			require.Zero(t, out.End)
			require.ErrorIs(t, err, ErrClosed)
			require.ErrorIs(t, err, ErrNotParked)
			s.checkIdle(t)
		})
	})
}

func TestWait_EndsWithItsContext(t *testing.T) {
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
				require.NotErrorIs(t, err, ErrNotParked, "the peers may have it")
				require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(out.Tally.Responses()))
				require.Zero(t, s.Len())
				require.EqualValues(t, 1, l.Stats().Canceled)
				require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore), "key and place are free")
				require.NoError(t, l.Close())
			})
		})
	}
}

func TestWait_IsRefusedIfItsContextIsOver(t *testing.T) {
	cause := errors.New("cause")
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	l := New[int](Options{Timeout: time.Hour})
	out, err := l.Wait(ctx, 1, Quorum{}, func() error { t.Error("sent"); return nil })
	require.Equal(t, Outcome[int]{Key: 1, Err: err}, out)
	require.ErrorIs(t, err, ErrNotParked)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, cause)
	require.NotErrorIs(t, err, ErrInvalidQuorum, "the context is asked first")
	require.EqualValues(t, 1, l.Stats().Refused)
	require.Zero(t, l.Stats().Added)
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

func TestWait_OrdinaryCtxEndsItAsCanceled(t *testing.T) {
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

func TestWait_ThatHasGivenUpNeverBlocksTheReader(t *testing.T) {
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
		for i := range 1001 { // one reader, which would hang here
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

func TestWait_LateEndOfItsContextSparesTheNextUseOfTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outs kit.Recorder[int]
		l := New[int](Options{})
		ctx, cancel := context.WithCancel(t.Context())
		out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error {
			l.Fail(1, kit.ErrTest) // the first is over,
			require.NoError(t, l.Add(1, kit.MajorityOf3, outs.Record))
			cancel() // and its context ends only now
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

// detachedContext reports a deadline and never ends.
type detachedContext struct {
	context.Context
	deadline time.Time
}

func (c detachedContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestWait_DetachedCtxDoesNotParkForever(t *testing.T) {
	const timeout, year = 2 * time.Second, 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		left         time.Duration // until the deadline
		fake         bool
		skew         time.Duration // of the fake clock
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
		for _, done := range []string{"nil", "open"} {
			if done == "open" && name == "fake clock behind" {
				continue // the list cannot tell this from an ordinary ctx with a year to go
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
						if done == "open" {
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

func TestWait_WithADetachedContextEndsHoweverLongItsEntryLasts(t *testing.T) {
	for name, c := range map[string]struct {
		opts                 []AddOption
		joins, extend, stays bool
	}{
		"alone":             {},
		"a long Timeout":    {opts: []AddOption{Timeout(Forever)}},
		"a later reminder":  {opts: []AddOption{Remind(time.Hour, func(Tally) time.Duration { return 0 })}},
		"extended":          {extend: true},
		"Timeout, extended": {opts: []AddOption{Timeout(time.Second)}, extend: true},
		"joined":            {opts: []AddOption{OrJoin()}, joins: true, stays: true},
		"Retain":            {opts: []AddOption{Retain(time.Hour), Timeout(time.Hour)}, stays: true},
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
				require.Equal(t, c.stays, l.Has(1), name)
				kit.CheckCounters(t, l)
				require.NoError(t, l.Close())
			}
		})
	}
}

// oddContext ends with an error that cannot be compared, or with none.
type oddContext struct {
	context.Context
	done chan struct{}
	err  error
}

func (c oddContext) Done() <-chan struct{} { return c.done }

func (c oddContext) Err() error {
	if kit.IsClosed(c.done) {
		return c.err
	}
	return nil
}

type listOfErrors []string

func (e listOfErrors) Error() string { return "several" }

// detailedError is comparable by its type, and comparing it panics if its details are not.
type detailedError struct{ details any }

func (e detailedError) Error() string { return "detailed" }

func TestWait_ContextsWithOddErrors(t *testing.T) {
	for _, err := range []error{listOfErrors{"a", "b"}, detailedError{[]int{1}}, nil} {
		l := New[int](Options{Timeout: time.Hour})
		ctx := oddContext{context.Background(), make(chan struct{}), err}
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

// brokenCtx panics when somebody waits for it.
type brokenCtx struct{ context.Context }

func (brokenCtx) Done() <-chan struct{} { panic("ctx") }

func TestWait_ACtxThatPanicsLeavesNothingParked(t *testing.T) {
	l := New[int](kit.ManualSweepOptions)
	ctx := brokenCtx{t.Context()}
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil) })
	require.Zero(t, l.Len())
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore))
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, kit.MajorityOf3, nil, OrJoin()) })
	require.Equal(t, 1, l.Len(), "the first stays")
	require.EqualValues(t, 2, l.Stats().Canceled)
	kit.CheckCounters(t, l)
}

func TestWait_CancelRacingTheNextUseOfTheKey(t *testing.T) {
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
