package main

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"google.golang.org/grpc"

	"github.com/waitlist-go/waitlist/contrib/waitlistotel"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

// hungNode responds to no read.
type hungNode struct{ node }

func (*hungNode) Read(ctx context.Context, _ *pb.GetRequest) (*pb.Entry, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func serveReplica(t *testing.T, name string, replica pb.ReplicaServer) *peer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	pb.RegisterReplicaServer(server, replica)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	conn, err := dial(listener.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &peer{ReplicaClient: pb.NewReplicaClient(conn), name: name}
}

// traceRead makes one read, and returns the spans of its RPCs by peer.
func traceRead(t *testing.T, opts fanout.Options[*peer, *pb.Entry], peers ...*peer) map[string]tracetest.SpanStub {
	exporter := tracetest.NewInMemoryExporter()
	ctx, parent := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)).Tracer("test").Start(t.Context(), "get")
	g := fanout.New[*peer](fanout.Config{})
	_, err := fanout.Call(ctx, g, peers, waitlistotel.TraceRPC("read", func(ctx context.Context, p *peer) (*pb.Entry, error) {
		return p.Read(ctx, &pb.GetRequest{Key: "k"})
	}), opts)
	require.NoError(t, err)
	require.NoError(t, g.List().Shutdown(t.Context()))
	<-g.List().Done()

	spans := map[string]tracetest.SpanStub{}
	for _, span := range exporter.GetSpans() {
		require.Equal(t, parent.SpanContext(), span.Parent)
		require.Equal(t, otelcodes.Unset, span.Status.Code, span.Status.Description)
		attributes := attribute.NewSet(span.Attributes...)
		name, _ := attributes.Value("waitlist.peer")
		spans[name.AsString()] = span
	}
	require.Len(t, spans, len(peers))
	return spans
}

func TestTraceRPC_ShowsTheSlowPeerAndTheHedge(t *testing.T) {
	opts := fanout.Options[*peer, *pb.Entry]{Need: 1, Hedge: time.Millisecond, CancelUnused: true}
	spans := traceRead(t, opts, serveReplica(t, "slow", new(hungNode)), serveReplica(t, "spare", new(node)))
	require.Subset(t, spans["slow"].Attributes, []attribute.KeyValue{attribute.String("waitlist.attempt", "first"), attribute.Bool("waitlist.canceled", true)})
	require.Contains(t, spans["spare"].Attributes, attribute.String("waitlist.attempt", "hedge"))
	require.False(t, spans["slow"].EndTime.Before(spans["spare"].EndTime))
}

func TestTraceRPC_AHealthyReadHasNoError(t *testing.T) {
	peers := []*peer{serveReplica(t, "a", new(node)), serveReplica(t, "b", new(node)), serveReplica(t, "c", new(node))}
	for range 20 {
		for _, span := range traceRead(t, fanout.Options[*peer, *pb.Entry]{CancelUnused: true}, peers...) {
			require.Contains(t, span.Attributes, attribute.String("waitlist.attempt", "first"))
		}
	}
}
