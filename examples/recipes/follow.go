package recipes

import (
	"context"
	"errors"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// leaderServer runs node for followers that dial it, with the same guarantees as if node had dialed. A follower's new
// stream ends its old one at once, even if that is half-open, and gets the writes that still wait for its response.
//
// Register it with a server from newGRPCServer, and run node.connect with the dial of each follower. To stop, first stop
// node, and then the server.
type leaderServer struct {
	replicapb.UnimplementedLeaderServer
	identify func(context.Context) (*followerStreams, error) // must authenticate the caller, as by its TLS certificate
	done     <-chan struct{}                                 // the Done of node.writes
}

// followerStreams passes the streams of one follower from their handlers to node.connect.
type followerStreams struct {
	streams chan conn
	newest  atomic.Pointer[context.CancelCauseFunc]
}

func newFollowerStreams() *followerStreams { return &followerStreams{streams: make(chan conn)} }

var errNewStream = errors.New("follower has opened a new stream")

// Follow calls neither Send nor Recv, since only its return can interrupt them.
func (s leaderServer) Follow(stream replicapb.Leader_FollowServer) error {
	f, err := s.identify(stream.Context())
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	if endOld := f.newest.Swap(&end); endOld != nil {
		(*endOld)(errNewStream)
	}
	select {
	case f.streams <- acceptedConn{grpcConn{stream, ctx, end}}:
		<-ctx.Done()
	case <-ctx.Done():
	case <-s.done:
		end(errors.New("leader has shut down"))
	}
	return status.Error(codes.Unavailable, context.Cause(ctx).Error())
}

// dial waits until the follower has dialed.
func (f *followerStreams) dial(ctx context.Context) (conn, error) {
	select {
	case c := <-f.streams:
		return c, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// acceptedConn makes no further call on a stream whose handler has been told to return. gRPC fails those in progress.
type acceptedConn struct{ grpcConn }

func (c acceptedConn) Send(batch []message) error {
	if err := context.Cause(c.ctx); err != nil {
		return err
	}
	return c.grpcConn.Send(batch)
}

func (c acceptedConn) Recv() ([]response, error) {
	if err := context.Cause(c.ctx); err != nil {
		return nil, err
	}
	return c.grpcConn.Recv()
}

// followLeader is the follower's side. It stores the writes of one stream, and returns why that ended. Call it in a loop, with
// a pause that is well below the timeout of a write.
func followLeader(ctx context.Context, leader string, store storeFunc, opts ...grpc.DialOption) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	client, err := newStreamClient(ctx, leader, opts)
	if err != nil {
		return err
	}
	stream, err := replicapb.NewLeaderClient(client).Follow(ctx, grpc.MaxCallRecvMsgSize(maxFrameSize))
	if err != nil {
		return err
	}
	go leaveAtGoAway(ctx, client, end)
	return withCause(ctx, serveWrites(stream, store))
}
