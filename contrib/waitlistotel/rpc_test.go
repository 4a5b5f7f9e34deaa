package waitlistotel_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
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

func TestTraceRPC_WithoutASpanOnlyCalls(t *testing.T) {
	value, err := waitlistotel.TraceRPC("read", func(_ context.Context, peer int) (int, error) { return 2 * peer, nil })(t.Context(), 21)
	require.NoError(t, err)
	require.Equal(t, 42, value)
}
