package waitlistgrpc_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
)

// The tests of streams run grpc-go on connections in memory, in virtual time.

const (
	socketBuffer = 128 << 10
	inMemory     = "passthrough:///replica"
)

var plaintext = grpc.WithTransportCredentials(insecure.NewCredentials())

type (
	request      = pb.StreamingOutputCallRequest
	clientStream = pb.TestService_FullDuplexCallClient
	serverStream = pb.TestService_FullDuplexCallServer
)

// inBubble runs a test in virtual time. A goroutine or connection that it leaves behind fails it.
func inBubble(t *testing.T, test func(*testing.T)) {
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the clients that close in the background
		test(t)
	})
}

// service is a generated service with one bidirectional stream.
type service struct {
	pb.UnimplementedTestServiceServer
	handle func(serverStream) error
}

func (s service) FullDuplexCall(stream serverStream) error { return s.handle(stream) }

// echo responds to each request with its payload.
func echo(stream serverStream) error {
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := stream.Send(&pb.StreamingOutputCallResponse{Payload: r.GetPayload()}); err != nil {
			return err
		}
	}
}

// host runs one server after another, behind a TCP proxy that can freeze.
type host struct {
	*relay.Relay
	handle   func(serverStream) error
	options  []grpc.ServerOption
	server   *grpc.Server
	front    *bufconn.Listener
	back     atomic.Pointer[bufconn.Listener]
	streams  atomic.Int64 // in total
	handlers atomic.Int64 // that have not returned
}

// startHost starts a server with ServerOptions, followed by opts.
func startHost(t *testing.T, handle func(serverStream) error, opts ...grpc.ServerOption) *host {
	return startPlainHost(t, handle, append(waitlistgrpc.ServerOptions(), opts...)...)
}

func startPlainHost(t *testing.T, handle func(serverStream) error, opts ...grpc.ServerOption) *host {
	h := &host{handle: handle, options: opts, front: bufconn.Listen(socketBuffer)}
	h.start()
	t.Cleanup(func() { h.server.Stop() })
	h.Relay = relay.Start(t, h.front, func() (net.Conn, error) { return h.back.Load().Dial() })
	return h
}

func (h *host) start() {
	h.server = grpc.NewServer(h.options...)
	pb.RegisterTestServiceServer(h.server, service{handle: func(stream serverStream) error {
		h.streams.Add(1)
		h.handlers.Add(1)
		defer h.handlers.Add(-1)
		return h.handle(stream)
	}})
	h.back.Store(bufconn.Listen(socketBuffer))
	go h.server.Serve(h.back.Load())
}

// shutdown calls Shutdown with a time limit, and also returns how long that took.
func (h *host) shutdown(limit time.Duration) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	start := time.Now()
	err := waitlistgrpc.Shutdown(ctx, h.server)
	return time.Since(start), err
}

// route returns options that lead to the host, followed by opts.
func (h *host) route(opts ...grpc.DialOption) []grpc.DialOption {
	dialer := func(ctx context.Context, _ string) (net.Conn, error) { return h.front.DialContext(ctx) }
	return append([]grpc.DialOption{plaintext, grpc.WithContextDialer(dialer)}, opts...)
}

func (h *host) dial(ctx context.Context, opts ...grpc.DialOption) (clientStream, func() error, error) {
	return waitlistgrpc.Dial(ctx, inMemory, pb.NewTestServiceClient, pb.TestServiceClient.FullDuplexCall, h.route(opts...)...)
}

// open returns a stream whose handler has started. The stream ends with the test.
func (h *host) open(t *testing.T, opts ...grpc.DialOption) clientStream {
	t.Helper()
	stream, _, err := h.dial(t.Context(), opts...)
	require.NoError(t, err)
	synctest.Wait()
	return stream
}

func withBody(body []byte) *request { return &request{Payload: &pb.Payload{Body: body}} }

func requireEcho(t *testing.T, stream clientStream) {
	t.Helper()
	require.NoError(t, stream.Send(withBody([]byte("hello"))))
	response, err := stream.Recv()
	require.NoError(t, err)
	require.Equal(t, "hello", string(response.GetPayload().GetBody()))
}

// awaitEnd returns the error that ends a quiet stream, and how long that took.
func awaitEnd(stream clientStream) (time.Duration, error) {
	start := time.Now()
	_, err := stream.Recv()
	return time.Since(start), err
}
