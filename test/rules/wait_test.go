package rules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

func TestWait_SendMayAckBeforeItReturns(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour, Capacity: 1})
	defer l.Close()
	for range 3 {
		out, err := l.Wait(t.Context(), 1, OfThree, func() error {
			require.Equal(t, 1, l.Len(), "it is parked while it is sent")
			require.Equal(t, AckCounted, l.Ack(1, 1))
			require.Equal(t, AckDecided, l.AckWith(1, 2, "two"))
			require.Zero(t, l.Len())
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, EndReached, out.End)
		require.Equal(t, 1, out.Key)
		peer, _ := out.Tally.Decider()
		require.Equal(t, PeerID(2), peer)
	}
	Audit(t, l)
}

func TestWait_EveryEndWakesItWithItsOutcome(t *testing.T) {
	for _, ending := range Endings {
		s := NewStage(Options{Executor: func(func()) { t.Error("a Wait needs no executor") }})
		out, err := s.Wait(t.Context(), "k", OfThree, func() error { ending.Run(s, "k"); return nil },
			InSession(s.Session), Timeout(time.Hour))
		require.Equal(t, ending.End, out.End, ending.Name)
		require.Equal(t, out.Err, err, ending.Name)
		require.Equal(t, ending.End == EndReached || ending.End == EndCompleted, err == nil)
		require.NotErrorIs(t, err, ErrNotParked, ending.Name)
		require.Zero(t, s.Stats().Running)
		Audit(t, s.WaitingList)
		require.NoError(t, s.Close())
		require.True(t, IsClosed(s.Done()))
	}
}

func TestWait_MayHaveNothingToSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		go func() {
			synctest.Wait()
			l.Complete(1, "value")
		}()
		out, err := l.Wait(t.Context(), 1, External(), nil)
		require.NoError(t, err)
		require.Equal(t, "value", out.Value)
		require.NoError(t, l.Close())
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
				out, err := l.Wait(ctx, 1, OfThree, func() error { l.AckWith(1, 1, "one"); return nil }, InSession(&s))
				require.Equal(t, EndCanceled, out.End)
				require.Equal(t, out.Err, err)
				require.ErrorIs(t, err, ctx.Err())
				require.ErrorIs(t, err, cause)
				require.NotErrorIs(t, err, ErrNotParked, "the peers may have it")
				require.Equal(t, map[PeerID]any{1: "one"}, maps.Collect(out.Tally.Responses()))
				require.Zero(t, s.Len())
				require.EqualValues(t, 1, l.Stats().Canceled)
				require.NoError(t, l.Add(1, OfThree, Ignore), "key and place are free")
				require.NoError(t, l.Close())
			})
		})
	}
}

// The entry stays, since it settles or others wait for it.
func TestWait_LetsGoOfWhatItHasReturned(t *testing.T) {
	type payload = [1 << 20]byte
	for name, wait := range map[string]func(l *WaitingList[int], p *payload){
		"settling": func(l *WaitingList[int], p *payload) {
			_, _ = l.Wait(t.Context(), 1, OfThree, func() error { l.Complete(1, p); return nil }, OnSettled(time.Hour, func(Tally) {}))
		},
		"joined": func(l *WaitingList[int], p *payload) {
			ctx, cancel := context.WithCancelCause(t.Context())
			_, _ = l.Wait(ctx, 1, OfThree, func() error {
				cancel(payloadError{p})
				return l.Join(1, Ignore)
			})
		},
	} {
		l := New[int](Options{Timeout: time.Hour})
		var held weak.Pointer[payload]
		func() {
			p := new(payload)
			held = weak.Make(p)
			wait(l, p)
		}()
		runtime.GC()
		require.True(t, held.Value() == nil, name)
		require.True(t, l.Stats().Parked+l.Stats().Settling == 1, name)
		require.NoError(t, l.Close())
	}
}

type payloadError struct{ kept *[1 << 20]byte }

func (e payloadError) Error() string { return fmt.Sprintf("%d bytes", len(e.kept)) }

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

// oddContext ends with an error that cannot be compared, or with none.
type oddContext struct {
	context.Context
	done chan struct{}
	err  error
}

func (c oddContext) Done() <-chan struct{} { return c.done }

func (c oddContext) Err() error {
	if IsClosed(c.done) {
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
		require.NoError(t, l.Add(2, Majority(1), Ignore))
		require.Error(t, l.Shutdown(ctx))
	}
}

func TestWait_FailingSendIsRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settled := 0
		l := New[int](Options{Capacity: 1})
		out, err := l.Wait(t.Context(), 1, OfThree, func() error {
			l.Ack(1, 1)
			return ErrTest
		})
		require.Equal(t, EndSendFailed, out.End)
		require.ErrorIs(t, err, ErrTest)
		require.NotErrorIs(t, err, ErrNotParked, "it was parked: some of it may have been sent")
		require.Equal(t, AckUnknown, l.Ack(1, 2))
		RequireRoom(t, l, 1)

		// If the peers were faster than the failure, they are believed.
		out, err = l.Wait(t.Context(), 1, OfThree, func() error {
			l.Ack(1, 1)
			l.Ack(1, 2)
			return ErrTest
		}, OnSettled(time.Hour, func(Tally) { settled++ }))
		require.NoError(t, err)
		require.Equal(t, EndReached, out.End)
		require.Equal(t, 1, l.Stats().Settling)
		Audit(t, l)
		require.NoError(t, l.Close())
		<-l.Done()
		require.Equal(t, 1, settled)
	})
}

func TestWait_SendThatDoesNotReturnIsRolledBack(t *testing.T) {
	for name, leave := range map[string]func(){"panic": func() { panic("send") }, "exit": runtime.Goexit} {
		l := New[int](Options{Timeout: time.Hour, Capacity: 1, OnPanic: func(_, _ any, _ []byte) { t.Error("a send is no callback") }})
		var value any
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() { value = recover() }()
			_, _ = l.Wait(context.Background(), 1, OfThree, func() error { leave(); return nil })
			t.Error("Wait has returned")
		}()
		<-done
		if name == "panic" {
			require.Equal(t, "send", value)
		}
		st := l.Stats()
		require.EqualValues(t, 1, st.SendFailed)
		require.Zero(t, st.CallbackPanics)
		RequireRoom(t, l, 1)
		require.NoError(t, l.Close())
		require.True(t, IsClosed(l.Done()))
	}
}

func TestWait_ThatHasGivenUpNeverBlocksTheReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		ctx, cancel := context.WithCancel(t.Context())
		waited := make(chan struct{})
		go func() {
			defer close(waited)
			out, err := l.Wait(ctx, 0, OfThree, nil)
			require.Equal(t, EndCanceled, out.End)
			require.ErrorIs(t, err, context.Canceled)
		}()
		synctest.Wait()
		for i := range 1000 {
			require.NoError(t, l.Add(1+i, OfThree, Ignore))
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
		Audit(t, l)
		require.NoError(t, l.Close())
	})
}

func TestWait_ThatStillSendsNeverBlocksTheReader(t *testing.T) {
	l := New[int](Options{Timeout: time.Hour})
	sending, finish := make(chan struct{}), make(chan struct{})
	go func() {
		<-sending
		for i := range 1000 {
			l.Ack(1, PeerID(i%4)) // decides at 2
		}
		close(finish)
	}()
	out, err := l.Wait(t.Context(), 1, OfThree, func() error { close(sending); <-finish; return nil })
	require.NoError(t, err)
	require.Equal(t, EndReached, out.End)
	require.NoError(t, l.Close())
}

func TestWait_LateEndOfItsContextSparesTheNextUseOfTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outs Outcomes[int]
		l := New[int](Options{})
		ctx, cancel := context.WithCancel(t.Context())
		out, err := l.Wait(ctx, 1, OfThree, func() error {
			l.Fail(1, ErrTest) // the first is over,
			require.NoError(t, l.Add(1, OfThree, outs.Note))
			cancel() // and its context ends only now
			return errors.New("send fails too")
		})
		require.Equal(t, EndFailed, out.End)
		require.ErrorIs(t, err, ErrTest)
		require.Empty(t, outs.Take())
		require.Equal(t, AckCounted, l.Ack(1, 1))
		require.Equal(t, AckDecided, l.Ack(1, 2))
		require.Equal(t, EndReached, outs.One(t).End)
		require.NoError(t, l.Close())
	})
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
	Collide(Rounds(20_000), func() {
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
	Audit(t, l)
}

// brokenCtx panics when somebody waits for it.
type brokenCtx struct{ context.Context }

func (brokenCtx) Done() <-chan struct{} { panic("ctx") }

func TestWait_ACtxThatPanicsLeavesNothingParked(t *testing.T) {
	l := New[int](Unswept)
	ctx := brokenCtx{t.Context()}
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, OfThree, nil) })
	require.Zero(t, l.Len())
	require.NoError(t, l.Add(1, OfThree, Ignore))
	require.PanicsWithValue(t, "ctx", func() { _, _ = l.Wait(ctx, 1, OfThree, nil, OrJoin()) })
	require.Equal(t, 1, l.Len(), "the first stays")
	require.EqualValues(t, 2, l.Stats().Canceled)
	Audit(t, l)
}

// detachedContext reports a deadline and never ends.
type detachedContext struct {
	context.Context
	deadline time.Time
}

func (c detachedContext) Deadline() (time.Time, bool) { return c.deadline, true }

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
					require.NoError(t, l.Add(1, OfThree, Ignore, Timeout(time.Hour)))
				}
				out, err := l.Wait(detachedContext{parent, start.Add(time.Second)}, 1, OfThree, func() error {
					require.True(t, !c.extend || l.Extend(1, time.Hour))
					return nil
				}, c.opts...)
				require.ErrorIs(t, err, ErrTimeout, name)
				require.Equal(t, EndTimedOut, out.End, name)
				require.Equal(t, 3*time.Second, time.Since(start), name)
				require.Equal(t, c.stays, l.Has(1), name)
				Audit(t, l)
				require.NoError(t, l.Close())
			}
		})
	}
}

func TestWait_WithAnInvalidQuorumIsNotParked(t *testing.T) {
	_, err := New[int](Options{Timeout: time.Hour}).Wait(t.Context(), 1, Majority(), nil)
	require.ErrorIs(t, err, ErrNotParked)
	require.ErrorIs(t, err, ErrInvalidQuorum)
}

// An ack has claimed the Wait when its send fails. It must not recycle its memory before the ack has woken it.
func TestWait_WhoseSendFailsAfterTheClaimStaysUntilItIsWoken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, claimed, returned := NewHandClock(), make(chan struct{}), make(chan struct{})
		l := New[int](Options{Clock: clock, OnEnd: func(Ended) {}})
		go func() {
			defer close(returned)
			_, err := l.Wait(t.Context(), 1, All(1), func() error { <-claimed; return ErrTest })
			assert.NoError(t, err)
		}()
		synctest.Wait()
		clock.Bend = func(now time.Time) time.Time { // between the claim and the waking
			close(claimed)
			synctest.Wait()
			assert.False(t, IsClosed(returned))
			return now
		}
		l.Ack(1, 1)
		<-returned
	})
}
