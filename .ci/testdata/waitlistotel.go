// Acks a write and finds its end in an OpenTelemetry span.
package main

import (
	"context"
	"fmt"
	"log"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	"go.opentelemetry.io/otel/sdk/trace"
)

func main() {
	ctx, span := trace.NewTracerProvider().Tracer("server").Start(context.Background(), "put")
	writes := waitlist.New[int](waitlist.Options{})
	if err := writes.Add(7, waitlist.All(1), waitlistotel.Traced(ctx, func(waitlist.Outcome[int]) { span.End() })); err != nil {
		log.Fatal(err)
	}
	writes.Ack(7, 1)

	events := span.(trace.ReadOnlySpan).Events()
	if !slices.ContainsFunc(events, func(e trace.Event) bool { return e.Name == "waitlist.ended" }) {
		log.Fatalf("the end is not in the span: %v", events)
	}
	fmt.Println("the span has", len(events), "events")
}
