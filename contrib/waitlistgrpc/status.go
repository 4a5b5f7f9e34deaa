package waitlistgrpc

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// Status converts an error of a list or of package fanout, wrapped or not, to the status error that a handler should
// return. It returns nil for nil.
//
// A peer's status that blames the request is passed on with its message and details. That goes by the codes of [Classify],
// whatever class the call gave it. Every other result has a fixed text that names no peer, so log err if you need it:
//
//	Canceled            the caller's context was canceled
//	DeadlineExceeded    the caller's deadline passed; ErrTimeout
//	ResourceExhausted   ErrFull
//	InvalidArgument     ErrTooLarge
//	Aborted             ErrDisagree, ErrDuplicateKey, ErrUnknownKey
//	FailedPrecondition  ErrBehind, ErrBelowWatermark
//	Internal            ErrInvalidQuorum, ErrInvalidOption, ErrNilCallback
//	Unavailable         everything else, including a peer's Canceled or DeadlineExceeded
//
// For a request that was parked in a list, use [StatusOf]. Status would take a peer's error of package context for the
// caller's own.
func Status(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(outermost(err), unavailable).Err()
}

// StatusOf is [Status] for the outcome of a request in a list. It passes on the status in [waitlist.Outcome.Reason] if that
// blames the request. A context error from Nack, Fail or send is Unavailable, since the client is still waiting.
func StatusOf[K comparable](out waitlist.Outcome[K]) error {
	switch out.End {
	case waitlist.EndUnreachable:
		return cmp.Or(requestFault(out.Reason()), unreachable).Err()
	case waitlist.EndFailed, waitlist.EndSendFailed:
		return ofFailure(out.Err).Err()
	}
	return Status(out.Err)
}

var (
	canceled         = status.New(codes.Canceled, "request canceled")
	deadlineExceeded = status.New(codes.DeadlineExceeded, "deadline exceeded")
	unavailable      = status.New(codes.Unavailable, "service unavailable")
	unreachable      = status.New(codes.Unavailable, "quorum is unreachable")
	closed           = status.New(codes.Unavailable, "shutting down")
	disagree         = status.New(codes.Aborted, "replicas disagree")
)

// outermost returns the status of the first error in err's tree that has one, or nil. errors.Is would not do: the outer
// error says what happened, and may wrap any cause, as when a session ends with context.Canceled.
func outermost(err error) *status.Status {
	if s := ofSentinel(err); s != nil {
		return s
	}
	switch err := err.(type) {
	case *fanout.Error:
		return ofCall(err)
	case statusError:
		return cmp.Or(requestFault(err), unavailable)
	case interface{ Unwrap() error }:
		return outermost(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range err.Unwrap() {
			if s := outermost(inner); s != nil {
				return s
			}
		}
	}
	return nil
}

func ofSentinel(err error) *status.Status {
	switch err {
	case context.Canceled:
		return canceled
	case context.DeadlineExceeded, waitlist.ErrTimeout:
		return deadlineExceeded
	case waitlist.ErrUnreachable:
		return unreachable
	case waitlist.ErrClosed:
		return closed
	case waitlist.ErrSessionEnded, waitlist.ErrTruncated:
		return unavailable
	case fanout.ErrDisagree:
		return disagree
	case waitlist.ErrFull:
		return status.New(codes.ResourceExhausted, "too many requests in flight")
	case waitlist.ErrTooLarge:
		return status.New(codes.InvalidArgument, "request is too large")
	case waitlist.ErrDuplicateKey, waitlist.ErrUnknownKey:
		return status.New(codes.Aborted, "conflict with another attempt of this request")
	case waitlist.ErrBehind:
		return status.New(codes.FailedPrecondition, "a new member has not caught up")
	case waitlist.ErrBelowWatermark:
		return status.New(codes.FailedPrecondition, "index is already committed")
	case waitlist.ErrInvalidQuorum, waitlist.ErrInvalidOption, waitlist.ErrNilCallback:
		return status.New(codes.Internal, "invalid quorum or option")
	}
	return nil
}

// ofCall relies on Error.Is, which unlike errors.Is ignores the cause.
func ofCall(err *fanout.Error) *status.Status {
	switch {
	case err.Is(context.Canceled):
		return canceled
	case err.Is(context.DeadlineExceeded):
		return deadlineExceeded
	case err.End == waitlist.EndUnreachable && errors.Is(err.Cause, fanout.ErrDisagree):
		return disagree
	case err.End == waitlist.EndUnreachable:
		return cmp.Or(requestFault(err.Cause), unreachable)
	case err.Is(waitlist.ErrUnreachable): // skipped peers never saw the request, so they cannot blame it
		return unreachable
	case err.End == waitlist.EndFailed:
		return ofFailure(err.Cause)
	}
	return cmp.Or(outermost(err.Cause), unavailable)
}

// ofFailure converts an error whose context, if it has one, was not the caller's.
func ofFailure(err error) *status.Status {
	if s := outermost(err); s != nil && s != canceled && s != deadlineExceeded {
		return s
	}
	return unavailable
}
