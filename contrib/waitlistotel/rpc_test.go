package waitlistotel_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/fanout"
)

func TestTraceRPC_FailuresTimeoutsAndPanicsAreErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exporter := tracetest.NewInMemoryExporter()
		ctx, _ := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("test").Start(t.Context(), "get")
		g := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: time.Second, OnPanic: func(any, any, []byte) {}}})
		_, err := fanout.Call(ctx, g, []string{"fails", "panics", "hangs"}, waitlistotel.TraceRPC("read", func(ctx context.Context, peer string) (int, error) {
			switch peer {
			case "fails":
				return 0, errors.New("disk full")
			case "panics":
				panic("a bug")
			}
			<-ctx.Done()
			return 0, ctx.Err()
		}), fanout.Options[string, int]{Need: 1, Hedge: time.Minute, CancelUnused: true})
		require.ErrorIs(t, err, waitlist.ErrTimeout)
		synctest.Wait()

		var got [][]string
		for _, span := range exporter.GetSpans() {
			require.Equal(t, codes.Error, span.Status.Code)
			got = append(got, []string{span.Attributes[0].Value.AsString(), span.Attributes[1].Value.AsString(), span.Status.Description})
		}
		require.Equal(t, [][]string{
			{"fails", "first", "disk full"},
			{"panics", "replacement", "the RPC panicked or exited"},
			{"hangs", "replacement", "context deadline exceeded"},
		}, got)
	})
}

func TestTraceRPC_ACallersCancellationIsNoErrorWhateverItsCause(t *testing.T) {
	for _, c := range []struct {
		name     string
		cause    error // of the caller's cancellation, if there is one
		end      func(*fanout.Group[string], *waitlist.FakeClock)
		fake     bool
		canceled bool
	}{
		{name: "plain", cause: context.Canceled, canceled: true},
		{name: "a sibling failed", cause: errors.New("not found"), canceled: true},
		{name: "a sibling timed out", cause: context.DeadlineExceeded, canceled: true},
		{name: "a sibling wrapped its timeout", cause: fmt.Errorf("get: %w", context.DeadlineExceeded), fake: true, canceled: true},
		{name: "Close", end: func(g *fanout.Group[string], _ *waitlist.FakeClock) { g.List().Close() }},
		{name: "Timeout", end: func(*fanout.Group[string], *waitlist.FakeClock) { time.Sleep(time.Minute) }},
		{name: "Timeout on a fake clock", end: func(_ *fanout.Group[string], c *waitlist.FakeClock) { c.Advance(time.Minute) }, fake: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			exporter, clock, cfg := tracetest.NewInMemoryExporter(), waitlist.NewFakeClock(time.Unix(0, 0)), fanout.Config{}
			if c.fake {
				cfg.Clock = clock
			}
			ctx, _ := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("test").Start(t.Context(), "get")
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			g := fanout.New[string](cfg)
			go fanout.Call(ctx, g, []string{"a"}, waitlistotel.TraceRPC("read", func(ctx context.Context, _ string) (int, error) {
				<-ctx.Done()
				return 0, ctx.Err()
			}), fanout.Options[string, int]{CancelUnused: true})
			if synctest.Wait(); c.cause != nil {
				cancel(c.cause)
			} else {
				c.end(g, clock)
			}
			synctest.Wait()

			span := exporter.GetSpans()[0]
			require.Equal(t, c.canceled, span.Status.Code != codes.Error, c.name)
			require.Equal(t, c.canceled, slices.Contains(span.Attributes, attribute.Bool("waitlist.canceled", true)), c.name)
		})
	}
}

func TestTraceRPC_WithoutASpanOnlyCalls(t *testing.T) {
	value, err := waitlistotel.TraceRPC("read", func(_ context.Context, peer int) (int, error) { return 2 * peer, nil })(t.Context(), 21)
	require.NoError(t, err)
	require.Equal(t, 42, value)
}
