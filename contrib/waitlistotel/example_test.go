package waitlistotel_test

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"github.com/waitlist-go/waitlist/fanout"
)

func Example() {
	reader := sdkmetric.NewManualReader() // or an exporter's
	provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))

	metrics, err := waitlistotel.New(waitlistotel.Options{MeterProvider: provider})
	if err != nil {
		panic(err)
	}
	writes := waitlist.New[string](metrics.Instrument(waitlist.Options{Name: "writes", TrackPeers: true}))
	waitlistotel.Watch(metrics, writes)

	_ = writes.Add("a", waitlist.Majority(1, 2, 3), func(waitlist.Outcome[string]) {})
	writes.Ack("a", 1)
	writes.Ack("a", 3)

	var all metricdata.ResourceMetrics
	_ = reader.Collect(context.Background(), &all)
	for _, m := range all.ScopeMetrics[0].Metrics {
		if sum, ok := m.Data.(metricdata.Sum[int64]); ok && m.Name == "waitlist.peer.decided" {
			for _, p := range sum.DataPoints {
				if p.Value > 0 {
					fmt.Println(m.Name, p.Attributes.Encoded(attribute.DefaultEncoder()), p.Value)
				}
			}
		}
	}
	// Output: waitlist.peer.decided end=reached,list=writes,peer=3 1
}

func ExampleTraced() {
	exporter := tracetest.NewInMemoryExporter()
	tracer := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("server")
	writes := waitlist.New[string](waitlist.Options{})

	ctx, span := tracer.Start(context.Background(), "put")
	err := writes.Add("a", waitlist.Majority(1, 2, 3), waitlistotel.Traced(ctx, func(out waitlist.Outcome[string]) {
		span.End() // after the last event
	}))
	if err != nil {
		span.RecordError(err)
		span.End()
	}
	writes.Ack("a", 1)
	writes.Ack("a", 3)

	for _, event := range exporter.GetSpans()[0].Events {
		fmt.Print(event.Name)
		for _, kv := range event.Attributes {
			fmt.Printf(" %s=%s", kv.Key, kv.Value.String())
		}
		fmt.Println()
	}
	// Output:
	// waitlist.parked waitlist.key=a
	// waitlist.decided waitlist.peer=3
	// waitlist.ended waitlist.end=reached waitlist.acked=["1","3"] waitlist.missing=["2"]
}

func ExampleTraceRPC() {
	exporter := tracetest.NewInMemoryExporter()
	ctx, span := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("server").Start(context.Background(), "get")
	defer span.End()
	reads, replicas := fanout.New[string](fanout.Config{}), []string{"fra-1"}
	get := func(context.Context, string) (int, error) { return 42, nil }

	replies, err := fanout.Call(ctx, reads, replicas, waitlistotel.TraceRPC("read", get), fanout.Options[string, int]{})

	fmt.Println(replies[0].Value, err)
	for _, kv := range exporter.GetSpans()[0].Attributes {
		fmt.Println(kv.Key, kv.Value.String())
	}
	// Output:
	// 42 <nil>
	// waitlist.peer fra-1
	// waitlist.attempt first
}
