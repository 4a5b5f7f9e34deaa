package waitlistotel_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

// event is one event of a span, its attributes by key.
type event struct {
	name       string
	at         time.Time
	attributes map[attribute.Key]any
}

// traced runs f in a span and returns the span's events, as the exporter got them.
func traced(t *testing.T, f func(ctx context.Context)) (events []event) {
	exporter := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter))
	ctx, span := provider.Tracer("test").Start(t.Context(), "request")
	f(ctx)
	span.End()
	require.Len(t, exporter.GetSpans(), 1)
	stub := exporter.GetSpans()[0]
	require.Equal(t, sdktrace.Status{}, stub.Status, "the status is the caller's")
	for _, e := range stub.Events {
		attributes := map[attribute.Key]any{}
		for _, kv := range e.Attributes {
			attributes[kv.Key] = kv.Value.AsInterface()
		}
		events = append(events, event{e.Name, e.Time, attributes})
	}
	return events
}

func TestTraced_AddsParkedDecidedAndEndedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.New[string](waitlist.Options{})
		called, start := 0, time.Now()
		events := traced(t, func(ctx context.Context) {
			done := func(out waitlist.Outcome[string]) { called++; require.NoError(t, out.Err) }
			time.Sleep(time.Second)
			require.NoError(t, list.Add("a key", waitlist.Majority(1, 2, 3), waitlistotel.Traced(ctx, done)))
			time.Sleep(2 * time.Second)
			list.Ack("a key", 1)
			list.Ack("a key", 3)
		})
		require.Equal(t, 1, called)
		require.Equal(t, []event{
			{"waitlist.parked", start.Add(time.Second), map[attribute.Key]any{"waitlist.key": "a key"}},
			{"waitlist.decided", start.Add(3 * time.Second), map[attribute.Key]any{"waitlist.peer": "3"}},
			{"waitlist.ended", start.Add(3 * time.Second), map[attribute.Key]any{
				"waitlist.end": "reached", "waitlist.acked": []string{"1", "3"}, "waitlist.missing": []string{"2"},
			}},
		}, local(events))
		require.NoError(t, list.Close())
	})
}

// local drops what the wall clock of a time has beyond the moment itself.
func local(events []event) []event {
	for i := range events {
		events[i].at = events[i].at.Local().Round(0)
	}
	return events
}

func TestTraced_UsesTheListsNames(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{PeerName: waitlist.NewRoster("ann").Label})
	events := traced(t, func(ctx context.Context) {
		require.NoError(t, list.Add(7, waitlist.All(1), waitlistotel.Traced(ctx, drop[int])))
		list.Ack(7, 1)
	})
	require.Equal(t, "ann", events[1].attributes["waitlist.peer"])
}

func TestTraced_KeepsTheSpanOfAContextThatIsReused(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	events := traced(t, func(first context.Context) {
		pooled := &struct{ context.Context }{first}
		require.NoError(t, list.Add(7, waitlist.All(1), waitlistotel.Traced(pooled, drop[int])))
		require.Empty(t, traced(t, func(next context.Context) {
			pooled.Context = next
			list.Ack(7, 1)
		}), "the span of the next request must get no event")
	})
	require.Len(t, events, 3)
}

func TestTraced_CopiesItsOptions(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
	events := traced(t, func(ctx context.Context) {
		opts := []waitlistotel.SpanOption{waitlistotel.WithPeerName(waitlist.NewRoster("ann").Label)}
		require.NoError(t, list.Add(7, waitlist.All(1), waitlistotel.Traced(ctx, drop[int], opts...)))
		opts[0] = waitlistotel.WithPeerName(waitlist.NewRoster("bob").Label)
		list.Ack(7, 1)
	})
	require.Equal(t, "ann", events[1].attributes["waitlist.peer"])
}

func TestTraced_RecordsTheNamesAndErrorsOfPeersThatNacked(t *testing.T) {
	roster := waitlist.NewRoster("ann", "bob", "eve")
	list := waitlist.New[int](waitlist.Options{})
	events := traced(t, func(ctx context.Context) {
		quorum := waitlist.Majority(roster.IDs("ann", "bob", "eve")...)
		done := waitlistotel.Traced(ctx, drop[int], waitlistotel.WithPeerName(waitlistotel.RosterNames(roster)))
		require.NoError(t, list.Add(7, quorum, done))
		list.Ack(7, roster.ID("eve"))
		list.Nack(7, roster.ID("ann"), errors.New("disk full"))
		list.Nack(7, roster.ID("bob"), errors.New("disk full"))
	})
	require.Len(t, events, 3)
	require.Equal(t, "bob", events[1].attributes["waitlist.peer"])
	ended := events[2].attributes
	require.Equal(t, "unreachable", ended["waitlist.end"])
	require.Equal(t, []string{"eve"}, ended["waitlist.acked"])
	require.Equal(t, []string{"ann", "bob"}, ended["waitlist.refused"])
	require.NotContains(t, ended, attribute.Key("waitlist.missing"))
	require.Contains(t, ended["waitlist.error"], "disk full")
}

func TestTraced_TimeoutHasNoDecidedEvent(t *testing.T) {
	clock := waitlist.NewFakeClock(time.Now())
	list := waitlist.NewWatermarkList[int64](0, waitlist.Options{Clock: clock, Timeout: time.Second})
	events := traced(t, func(ctx context.Context) {
		require.NoError(t, list.Add(1, waitlistotel.Traced(ctx, drop[int64])))
		clock.Advance(time.Second)
	})
	require.Len(t, events, 2)
	require.Equal(t, "waitlist.parked", events[0].name)
	require.Equal(t, "timed_out", events[1].attributes["waitlist.end"])
	require.Equal(t, waitlist.ErrTimeout.Error(), events[1].attributes["waitlist.error"])
}

func TestTraced_NothingParkedAddsNothing(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	require.NoError(t, list.Close())
	require.Empty(t, traced(t, func(ctx context.Context) {
		require.ErrorIs(t, list.Add(1, waitlist.All(1), waitlistotel.Traced(ctx, drop[int])), waitlist.ErrClosed)
	}))
}

func TestTraced_NilStaysNilSoThatAddRefusesIt(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	traced(t, func(ctx context.Context) {
		require.ErrorIs(t, list.Add(1, waitlist.All(1), waitlistotel.Traced[int](ctx, nil)), waitlist.ErrNilCallback)
	})
}

func TestTraced_CostsNothingWithoutASpanThatRecords(t *testing.T) {
	ctx := trace.ContextWithSpan(t.Context(), trace.SpanFromContext(t.Context()))
	done := waitlist.Callback[int](drop[int])
	require.Zero(t, testing.AllocsPerRun(10, func() { _ = waitlistotel.Traced(ctx, done) }))
}

func TestRecord_OfAWait(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	events := traced(t, func(ctx context.Context) {
		out, err := list.Wait(ctx, 1, waitlist.All(1), func() error { list.Ack(1, 1); return nil })
		require.NoError(t, err)
		waitlistotel.Record(ctx, out)
	})
	require.Len(t, events, 3)
	require.Equal(t, "reached", events[2].attributes["waitlist.end"])
}

func TestRecord_OfAWaitThatParkedNothing(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	require.NoError(t, list.Close())
	events := traced(t, func(ctx context.Context) {
		out, err := list.Wait(ctx, 1, waitlist.All(1), nil)
		require.Error(t, err)
		waitlistotel.Record(ctx, out)
	})
	require.Len(t, events, 1)
	require.Equal(t, "waitlist.refused", events[0].name)
	require.Contains(t, events[0].attributes["waitlist.error"], "closed")
}

// An exporter refuses a whole batch of spans for one string that is not UTF-8.
func TestTraced_HostileKeysAndNamesAreText(t *testing.T) {
	list := waitlist.New[string](waitlist.Options{})
	events := traced(t, func(ctx context.Context) {
		name := waitlistotel.WithPeerName(func(waitlist.PeerID) string { return "p\xff" })
		require.NoError(t, list.Add("k\xff", waitlist.All(1), waitlistotel.Traced(ctx, drop[string], name)))
		list.Nack("k\xff", 1, errors.New("e\xff"))
	})
	for _, e := range events {
		for key, value := range e.attributes {
			switch v := value.(type) {
			case string:
				require.True(t, utf8.ValidString(v), key)
			case []string:
				require.True(t, utf8.ValidString(v[0]), key)
			}
		}
	}
	require.Equal(t, `k\xff`, events[0].attributes["waitlist.key"])
	require.Equal(t, `p\xff`, events[1].attributes["waitlist.peer"])
}

func TestTraced_RunsTheCallbackEvenIfPeerNamePanics(t *testing.T) {
	var panicked any
	list := waitlist.New[string](waitlist.Options{OnPanic: func(_, value any, _ []byte) { panicked = value }})
	called := 0
	traced(t, func(ctx context.Context) {
		name := waitlistotel.WithPeerName(func(waitlist.PeerID) string { panic("no such peer") })
		require.NoError(t, list.Add("k", waitlist.All(1), waitlistotel.Traced(ctx, func(waitlist.Outcome[string]) { called++ }, name)))
		list.Ack("k", 1)
	})
	require.Equal(t, 1, called)
	require.Equal(t, "no such peer", panicked)
}

type panics struct{ with any }

func (p panics) String() string { panic(p.with) }

func TestTraced_AKeyThatPanicsTwiceIsText(t *testing.T) {
	list := waitlist.New[any](waitlist.Options{})
	events := traced(t, func(ctx context.Context) {
		require.NoError(t, list.Add(panics{panics{"x"}}, waitlist.All(1), waitlistotel.Traced(ctx, drop[any])))
		list.FailAll(nil)
	})
	require.Equal(t, "waitlistotel_test.panics(PANIC)", events[0].attributes["waitlist.key"])
}

func TestTraced_ALongKeyIsCut(t *testing.T) {
	list := waitlist.New[string](waitlist.Options{})
	events := traced(t, func(ctx context.Context) {
		key := strings.Repeat("é", 1_000_000)
		require.NoError(t, list.Add(key, waitlist.All(1), waitlistotel.Traced(ctx, drop[string])))
		list.Ack(key, 1)
	})
	key := events[0].attributes["waitlist.key"].(string)
	require.Equal(t, strings.Repeat("é", 512)+"…", key)
}

func TestTraced_ASpanThatHasEndedTakesNoHarm(t *testing.T) {
	list := waitlist.New[int](waitlist.Options{})
	provider := sdktrace.NewTracerProvider()
	ctx, span := provider.Tracer("test").Start(t.Context(), "request")
	called := false
	require.NoError(t, list.Add(1, waitlist.All(1), waitlistotel.Traced(ctx, func(waitlist.Outcome[int]) { called = true })))
	span.End()
	list.Ack(1, 1)
	require.True(t, called)
}

func TestTraced_ManyRequestsDisplaceTheEarlierEventsOfTheirSpan(t *testing.T) {
	errorAndRequests := func(ctx context.Context) {
		trace.SpanFromContext(ctx).RecordError(errors.New("disk full"))
		list := waitlist.New[int](waitlist.Options{Timeout: time.Hour})
		for key := range 50 {
			require.NoError(t, list.Add(key, waitlist.All(1), waitlistotel.Traced(ctx, drop[int])))
			list.Ack(key, 1)
		}
	}
	events := traced(t, errorAndRequests)
	require.Len(t, events, 128)
	require.NotEqual(t, "exception", events[0].name)

	t.Setenv("OTEL_SPAN_EVENT_COUNT_LIMIT", "1000") // sets EventCountLimit
	require.Equal(t, "exception", traced(t, errorAndRequests)[0].name)
}

func TestRecord_CyclicAndBinaryKeysLookAsTheyDoInLogs(t *testing.T) {
	loop := map[string]any{}
	loop["self"] = loop
	for key, want := range map[any]string{&loop: "*map[string]interface {}(…)", "\xfe": `\xfe`, "\xff": `\xff`} {
		events := traced(t, func(ctx context.Context) {
			waitlistotel.Record(ctx, waitlist.Outcome[any]{Key: key, End: waitlist.EndReached, Since: time.Now()})
		})
		require.Equal(t, want, events[0].attributes["waitlist.key"])
	}
}

func TestTraced_ASlowExecutorDoesNotMoveTheDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		list := waitlist.New[int](waitlist.Options{Executor: func(f func()) { time.AfterFunc(500*time.Millisecond, f) }})
		events := traced(t, func(ctx context.Context) {
			require.NoError(t, list.Add(1, waitlist.All(1), waitlistotel.Traced(ctx, drop[int])))
			time.Sleep(20 * time.Millisecond)
			list.Ack(1, 1)
			time.Sleep(time.Second)
		})
		require.Len(t, events, 3)
		for _, e := range events[1:] {
			require.Equal(t, 20*time.Millisecond, e.at.Sub(events[0].at), e.name)
		}
		require.NoError(t, list.Close())
	})
}
