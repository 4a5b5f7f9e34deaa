package waitlistotel

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

// TraceRPC wraps the rpc of a [fanout.Call], so that each RPC runs in a child span with that name.
// The span comes from the provider of the span in the call's context, and has the attributes
// waitlist.peer and waitlist.attempt; see [fanout.AttemptOf].
//
// An error or a panic of rpc sets the span's status. An RPC that was canceled, as unused or by the
// caller, is no error: its span has waitlist.canceled instead. The exception is a cause equal to
// [waitlist.ErrClosed], which stands for the group's Close.
func TraceRPC[P comparable, T any](name string, rpc func(context.Context, P) (T, error)) func(context.Context, P) (T, error) {
	return func(ctx context.Context, peer P) (value T, err error) {
		ctx, span := trace.SpanFromContext(ctx).TracerProvider().Tracer(scope).Start(ctx, name)
		defer span.End()
		if !span.IsRecording() {
			return rpc(ctx, peer)
		}
		span.SetAttributes(attribute.String("waitlist.peer", safetext.Name(peer)))
		if attempt := fanout.AttemptOf(ctx); attempt != 0 {
			span.SetAttributes(attribute.String("waitlist.attempt", attempt.String()))
		}
		returned := false
		defer func() {
			switch {
			case !returned:
				span.SetStatus(codes.Error, "the RPC panicked or exited")
			case err == nil:
			case canceled(ctx):
				span.SetAttributes(attribute.Bool("waitlist.canceled", true))
			default:
				span.SetStatus(codes.Error, safetext.Of(err))
			}
		}()
		value, err = rpc(ctx, peer)
		returned = true
		return value, err
	}
}

// canceled reports whether an RPC's context was canceled, other than by the group's Close or
// Timeout.
func canceled(ctx context.Context) bool {
	switch context.Cause(ctx) {
	case waitlist.ErrClosed:
		return false
	case context.DeadlineExceeded:
		// With time left, that is the error of some other work of the caller.
		deadline, ok := ctx.Deadline()
		return ok && time.Until(deadline) > 0
	}
	return ctx.Err() == context.Canceled
}
