package recipes

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// dialGRPC opens a stream to a replicaServer, for node.connect. With gRPC's default limits and the list's, a write is
// either rejected at once or fits in the stream, and a peer that has frozen is dialed on a new socket.
//
// It returns after the HTTP/2 handshake, which is a round trip to the server, or to a gRPC proxy in front of it. If the
// handler refuses the stream, the error comes from Recv.
func dialGRPC(ctx context.Context, target string, opts ...grpc.DialOption) (conn, error) {
	ctx, end := context.WithCancelCause(ctx)
	client, err := newStreamClient(ctx, target, opts)
	if err != nil {
		end(err)
		return nil, err
	}
	stream, err := replicapb.NewReplicaClient(client).Replicate(ctx)
	if err != nil {
		end(err)
		return nil, err
	}
	go leaveAtGoAway(ctx, client, end)
	return grpcConn{stream, ctx, end}, nil
}

// newStreamClient returns a client for one stream, which is closed when ctx ends. A shared client would open the next stream on
// the same dead socket, and would add its own backoff. The price is that each dial of a host name needs DNS.
//
// Its keepalive notices a peer that goes quiet while the stream is idle. The server must permit the pings, as that of
// newGRPCServer does.
func newStreamClient(ctx context.Context, target string, opts []grpc.DialOption) (*grpc.ClientConn, error) {
	client, err := grpc.NewClient(target, append([]grpc.DialOption{
		grpc.WithDisableServiceConfig(), // or a TXT lookup that hangs uses up every dial
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
	}, opts...)...)
	if err == nil {
		context.AfterFunc(ctx, func() { client.Close() }) // takes seconds on a dead socket, so the next dial does not wait
	}
	return client, err
}

var errGoAway = errors.New("server is closing the connection")

// leaveAtGoAway ends an open stream when the server asks for that, in GracefulStop or at its MaxConnectionAge. gRPC itself
// waits for the stream to finish, which ours never does.
func leaveAtGoAway(ctx context.Context, client *grpc.ClientConn, end context.CancelCauseFunc) {
	client.WaitForStateChange(ctx, connectivity.Connecting) // a stream can open just before the state is Ready
	client.WaitForStateChange(ctx, connectivity.Ready)
	select {
	case <-time.After(100 * time.Millisecond): // a broken socket also ends Ready, and the stream is about to say why
		end(errGoAway)
	case <-ctx.Done():
	}
}

// grpcConn is a conn on a stream that ends with ctx.
type grpcConn struct {
	stream interface {
		Send(*replicapb.Writes) error
		Recv() (*replicapb.Responses, error)
	}
	ctx context.Context
	end context.CancelCauseFunc
}

func (c grpcConn) Send(batch []message) error {
	writes := make([]*replicapb.Write, len(batch))
	for i, m := range batch {
		writes[i] = &replicapb.Write{Id: m.id, Key: []byte(m.row.key), Value: []byte(m.row.value), Version: m.row.version}
	}
	return withCause(c.ctx, c.stream.Send(&replicapb.Writes{Writes: writes}))
}

func (c grpcConn) Recv() (responses []response, err error) {
	frame, err := c.stream.Recv()
	for _, r := range frame.GetResponses() {
		responses = append(responses, response{r.GetId(), resultError(r.GetResult())})
	}
	return responses, withCause(c.ctx, err)
}

// Close cannot be CloseSend, which interrupts neither Send nor Recv, and must not overlap Send.
func (c grpcConn) Close() error {
	c.end(nil)
	return nil
}

// withCause replaces gRPC's "context canceled" with the cause.
func withCause(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func resultError(result replicapb.Response_Result) error {
	switch result {
	case replicapb.Response_STORED:
		return nil
	case replicapb.Response_CONFLICT:
		return errConflict
	}
	return errors.New("replica could not store the write")
}
