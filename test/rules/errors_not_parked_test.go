package rules

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// keyedOutcomeAfter parks a request in a new WaitingList, calls end, and returns the outcome.
func keyedOutcomeAfter(t *testing.T, end func(*WaitingList[int], *Session)) Outcome[int] {
	var outs kit.Recorder[int]
	l, session := New[int](Options{Timeout: Forever}), new(Session)
	require.NoError(t, l.Add(1, Majority(1), outs.Record, InSession(session)))
	end(l, session)
	return outs.TakeOne(t)
}

// indexedOutcomeAfter is like keyedOutcomeAfter, but uses a WatermarkList.
func indexedOutcomeAfter(t *testing.T, end func(*WatermarkList[int], *Session)) Outcome[int] {
	var outs kit.Recorder[int]
	l, session := NewWatermarkList(0, Options{Timeout: Forever}), new(Session)
	require.NoError(t, l.Add(1, outs.Record, InSession(session)))
	end(l, session)
	return outs.TakeOne(t)
}

// canceledOnceParked is a context that cancels itself when Wait calls its Done method.
type canceledOnceParked struct {
	context.Context
	cancel func()
}

func (c canceledOnceParked) Done() <-chan struct{} {
	c.cancel()
	return c.Context.Done()
}

func canceledWith(cause error) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	return canceledOnceParked{ctx, func() { cancel(cause) }}
}

// forEachIndirectFailure fails a request with cause in each way other than Fail and the request's
// own send function, and calls check with each outcome. causeIsReason is false if Outcome.Reason
// combines cause with another error, such as ErrSessionEnded.
func forEachIndirectFailure(t *testing.T, cause error, check func(t *testing.T, out Outcome[int], causeIsReason bool)) {
	run := func(name string, causeIsReason bool, out Outcome[int]) {
		t.Run(name, func(t *testing.T) {
			require.NotZero(t, out.End)
			check(t, out, causeIsReason)
		})
	}
	type list = *WaitingList[int]
	run("FailAll", true, keyedOutcomeAfter(t, func(l list, _ *Session) { l.FailAll(cause) }))
	run("FailFunc", true, keyedOutcomeAfter(t, func(l list, _ *Session) { l.FailFunc(func(int) bool { return true }, cause) }))
	run("Nack", true, keyedOutcomeAfter(t, func(l list, _ *Session) { l.Nack(1, 1, cause) }))
	run("Fatal", true, keyedOutcomeAfter(t, func(l list, _ *Session) { l.NackAs(1, 1, cause, Fatal) }))
	run("PeerDown", true, keyedOutcomeAfter(t, func(l list, _ *Session) { l.PeerDown(1, cause) }))
	run("Session", false, keyedOutcomeAfter(t, func(_ list, s *Session) { s.End(cause) }))

	type log = *WatermarkList[int]
	run("watermark/FailAll", true, indexedOutcomeAfter(t, func(l log, _ *Session) { l.FailAll(cause) }))
	run("watermark/Truncate", false, indexedOutcomeAfter(t, func(l log, _ *Session) { _, _ = l.Truncate(1, cause) }))
	run("watermark/Session", false, indexedOutcomeAfter(t, func(_ log, s *Session) { s.End(cause) }))
	out, _ := NewWatermarkList(0, Options{Timeout: Forever}).Wait(canceledWith(cause), 1)
	run("watermark/ctx", false, out)

	l := New[int](Options{Timeout: Forever})
	out, _ = l.Wait(canceledWith(cause), 1, kit.MajorityOf3, nil)
	run("ctx", false, out)
	var joined kit.Recorder[int]
	_, _ = l.Wait(t.Context(), 1, kit.MajorityOf3, func() error {
		require.NoError(t, l.Join(1, joined.Record))
		return cause
	})
	run("another request's send", true, joined.TakeOne(t))
}

// errorList is an error type for which == panics.
type errorList []error

func (errorList) Error() string     { return "several" }
func (l errorList) Unwrap() []error { return l }

func TestErrNotParked_DoesNotMatchAFailureCausedByAnotherRequestsRejection(t *testing.T) {
	detail := &fs.PathError{Op: "relay", Err: rejectionByAnotherList()}
	for _, cause := range []error{detail, errorList{detail}} {
		forEachIndirectFailure(t, cause, func(t *testing.T, out Outcome[int], _ bool) {
			assert.NotErrorIs(t, out.Err, ErrNotParked)
			reason := out.Reason()
			assert.NotErrorIs(t, reason, ErrNotParked)
			for _, target := range []error{detail, ErrUnknownKey, reason} {
				assert.ErrorIs(t, reason, target)
			}
			var found *fs.PathError
			assert.ErrorAs(t, reason, &found)
			assert.ErrorContains(t, reason, cause.Error())
		})
	}
	forEachIndirectFailure(t, detail, func(t *testing.T, out Outcome[int], _ bool) {
		first := out.Reason()
		assert.True(t, first == out.Reason())
	})
}

type panicsInIs struct{}

func (panicsInIs) Error() string { return "broken" }
func (panicsInIs) Is(error) bool { panic("in Is") }

func TestReason_ReturnsTheOriginalCauseIfItDoesNotMatchErrNotParked(t *testing.T) {
	for _, cause := range []error{errors.New("cause"), ErrFull, panicsInIs{}} {
		forEachIndirectFailure(t, cause, func(t *testing.T, out Outcome[int], causeIsReason bool) {
			got := out.Reason()
			if !causeIsReason {
				got = got.(interface{ Unwrap() []error }).Unwrap()[1]
			}
			assert.True(t, got == cause, "the cause was replaced by %#v", got)
		})
	}
}

func TestErrNotParked_IsPassedOnUnchangedByFailAndSend(t *testing.T) {
	rejection := rejectionByAnotherList()
	assert.Same(t, rejection, keyedOutcomeAfter(t, func(l *WaitingList[int], _ *Session) { l.Fail(1, rejection) }).Err)
	_, err := New[int](Options{Timeout: Forever}).Wait(t.Context(), 1, kit.MajorityOf3, func() error { return rejection })
	assert.Same(t, rejection, err)
}

func TestErrNotParked_MatchesARejectionCausedByAnotherRequestsRejection(t *testing.T) {
	l, session := New[int](Options{}), new(Session)
	session.End(rejectionByAnotherList())
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(rejectionByAnotherList())
	_, canceled := l.Wait(ctx, 1, kit.MajorityOf3, nil)
	_, ended := l.Wait(t.Context(), 1, kit.MajorityOf3, nil, InSession(session))
	for _, err := range []error{canceled, ended} {
		assert.ErrorIs(t, err, ErrNotParked)
		assert.ErrorIs(t, err, ErrUnknownKey)
	}
}

// The send function returns a rejection by another list. The Wait itself was parked, which its End
// shows and its error does not.
func TestErrNotParked_FromSendEndsTheWaitAsSendFailed(t *testing.T) {
	l, other := New[int](Options{Timeout: time.Hour}), New[int](Options{Timeout: time.Hour})
	require.NoError(t, other.Close())
	out, err := l.Wait(t.Context(), 1, kit.MajorityOf3, func() error { return other.Add(1, kit.MajorityOf3, kit.Ignore) })
	require.Equal(t, EndSendFailed, out.End)
	require.ErrorIs(t, err, ErrNotParked, "Wait must return the error of send unchanged")
	require.ErrorIs(t, err, ErrClosed)
	require.Equal(t, Stats{Added: 1, SendFailed: 1}, l.Stats())
}

func TestErrNotParked_DoesNotMatchASendCanceledByAnotherRequestsRejection(t *testing.T) {
	l := New[int](Options{Capacity: 1})
	ctx, cancel := context.WithCancelCause(t.Context())
	out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error {
		// As in an errgroup, the rejection of another request cancels the shared ctx.
		_, rejection := l.Wait(ctx, 2, kit.MajorityOf3, nil)
		cancel(rejection)
		return fmt.Errorf("Post: %w", context.Cause(ctx))
	})
	require.Equal(t, EndSendFailed, out.End)
	require.ErrorIs(t, err, ErrFull)
	require.NotErrorIs(t, err, ErrNotParked)
}

func TestErrNotParked_DoesNotMatchASendWhoseNestedRequestFindsTheCtxCanceled(t *testing.T) {
	l := New[int](Options{})
	ctx, cancel := context.WithCancel(t.Context())
	out, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error {
		cancel()
		_, rejection := l.Wait(ctx, 2, kit.MajorityOf3, nil)
		return rejection
	})
	require.Equal(t, EndSendFailed, out.End)
	require.ErrorIs(t, err, context.Canceled)
	require.NotErrorIs(t, err, ErrNotParked)
}
