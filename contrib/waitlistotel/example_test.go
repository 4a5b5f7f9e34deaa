package waitlistotel_test

import (
	"context"
	"fmt"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
)

func Example() {
	reader := sdkmetric.NewManualReader() // or an exporter's
	provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))

	metrics, err := waitlistotel.New(waitlistotel.Options{MeterProvider: provider})
	if err != nil {
		panic(err)
	}
	writes := waitlist.New[string](metrics.Instrument(waitlist.Options{Name: "writes", Timeout: time.Second, TrackPeers: true}))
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
