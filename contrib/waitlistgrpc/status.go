package waitlistgrpc

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// Status converts an error of a list or of package fanout, wrapped or not, to the status error that
// a handler should return. It returns nil for nil.
//
// A peer's status that blames the request is passed on with its message and details. That goes by
// the codes of [Classify], whatever class the call gave it. A status that is only the cause of a
// cancellation, or of a session's end, is not passed on. Every other result has a fixed text that
// names no peer, so log err if you need it:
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
// For a request that was parked in a list, use [StatusOf]. Status would take a peer's error of
// package context for the caller's own.
func Status(err error) error {
	if err == nil {
		return nil
	}
	return ofError(err).Err()
}

// StatusOf is [Status] for the outcome of a request in a list. It passes on the status in
// [waitlist.Outcome.Reason] if that blames the request. A context error from Nack, Fail or send is
// Unavailable, since the client is still waiting.
func StatusOf[K comparable](out waitlist.Outcome[K]) error {
	switch out.End {
	case waitlist.EndUnreachable:
		return cmp.Or(blame(out.Reason()), unreachable).Err()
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

// masked is a cause whose rejection the library has hidden, because the request that it ended had
// been sent.
type masked interface {
	error
	Unmask() error
}

// outermost returns the first error in err's tree that says what happened, or nil. errors.Is and
// errors.As would not do: that error may wrap any cause, as when a session ends with
// context.Canceled.
func outermost(err error) error {
	if ofSentinel(err) != nil {
		return err
	}
	switch e := err.(type) {
	case *fanout.Error, statusError, masked:
		return err
	case interface{ As(any) bool }:
		if carrier := statusError(nil); e.As(&carrier) {
			return carrier
		}
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return outermost(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range err.Unwrap() {
			if found := outermost(inner); found != nil {
				return found
			}
		}
	}
	return nil
}

// ofError returns the status of any error.
func ofError(err error) *status.Status {
	err = outermost(err)
	if call, ok := err.(*fanout.Error); ok {
		return ofCall(call)
	}
	return cmp.Or(ofSentinel(err), blame(err), unavailable)
}

// blame returns the status with which err blames the request, or nil. The errors of the library
// give none: in a cause they are about some other request.
func blame(err error) *status.Status {
	switch err := outermost(err).(type) {
	case statusError:
		return requestFault(err)
	case masked:
		return blame(err.Unmask())
	case *fanout.Error:
		if ofEnd(err) == nil {
			return blame(err.Cause)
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

func ofCall(err *fanout.Error) *status.Status {
	switch s := ofEnd(err); {
	case s != nil:
		return s
	case err.End == waitlist.EndUnreachable:
		return cmp.Or(blame(err.Cause), unreachable)
	case err.End == waitlist.EndFailed:
		return ofFailure(err.Cause)
	}
	return ofError(err.Cause)
}

// ofEnd returns the status of a call whose cause has no say in it, or nil. It relies on Error.Is,
// which unlike errors.Is ignores the cause.
func ofEnd(err *fanout.Error) *status.Status {
	switch _, fromPeer := err.Class(); {
	case err.Is(context.Canceled):
		return canceled
	case err.Is(context.DeadlineExceeded):
		return deadlineExceeded
	case err.End == waitlist.EndUnreachable && !fromPeer && err.Cause == fanout.ErrDisagree:
		return disagree
	case err.End == 0 && err.Is(waitlist.ErrUnreachable):
		// Skipped peers never saw the request, so they cannot blame it.
		return unreachable
	}
	return nil
}

// ofFailure converts an error whose context, if it has one, was not the caller's.
func ofFailure(err error) *status.Status {
	if s := ofError(err); s != canceled && s != deadlineExceeded {
		return s
	}
	return unavailable
}
