package recipes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// leaderServer runs the node of grpcnode.go for followers that dial it, with the same guarantees as
// if the node had dialed. A follower's new stream ends its old one at once, even if that is
// half-open, and gets the requests that still wait for its response.
//
// Register it with a server that has waitlistgrpc.ServerOptions. For each follower, pass the open
// method of its followerStreams to node.start.
type leaderServer struct {
	pb.UnimplementedLeaderServer
	identify func(context.Context) (*followerStreams, error) // must authenticate the caller, as by its TLS certificate
	done     <-chan struct{}                                 // the Done of node.list
}

// followerStreams passes the streams of one follower from their handlers to the node.
type followerStreams struct {
	streams chan acceptedStream
	newest  atomic.Pointer[context.CancelCauseFunc]
}

func newFollowerStreams() *followerStreams {
	return &followerStreams{streams: make(chan acceptedStream)}
}

var errNewStream = errors.New("follower has opened a new stream")

// Follow calls neither Send nor Recv, since only its return can interrupt them.
func (s leaderServer) Follow(stream pb.Leader_FollowServer) error {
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
	case f.streams <- acceptedStream{stream, ctx, end}:
		<-ctx.Done()
	case <-ctx.Done():
	case <-s.done:
		end(errors.New("leader has shut down"))
	}
	return status.Error(codes.Unavailable, context.Cause(ctx).Error())
}

// open waits until the follower has dialed.
func (f *followerStreams) open(ctx context.Context) (stream nodeStream, hangUp func() error, err error) {
	select {
	case s := <-f.streams:
		hangUp = func() error {
			s.end(context.Cause(ctx))
			return nil
		}
		context.AfterFunc(ctx, func() { hangUp() }) // also ends the wait for a greeting
		return s, hangUp, nil
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
}

// acceptedStream makes no further call on a stream whose handler has been told to return. gRPC
// fails the calls in progress, and acceptedStream reports the cause in place of gRPC's error.
type acceptedStream struct {
	stream nodeStream
	ctx    context.Context
	end    context.CancelCauseFunc
}

func (s acceptedStream) Send(frame *pb.Requests) (err error) {
	if s.ctx.Err() == nil {
		err = s.stream.Send(frame)
	}
	return cmp.Or(context.Cause(s.ctx), err)
}

func (s acceptedStream) Recv() (response *pb.Response, err error) {
	if s.ctx.Err() == nil {
		response, err = s.stream.Recv()
	}
	return response, cmp.Or(context.Cause(s.ctx), err)
}

var errFollowerStalled = errors.New("follower has made no progress within its timeout")

// followLeader is the follower's side. It serves the requests of one stream, and returns why that
// stream ended. Call it in a loop, with a pause that is well below the timeout of a request.
//
// timeout bounds the dial, each call of store, and each Send. Use the leader's pipeline Timeout,
// which is at least 10 seconds by default. The follower needs a limit of its own: a gRPC client
// learns only from Recv or Send that the leader has given up on its stream.
func followLeader(ctx context.Context, leader string, store storage, timeout time.Duration, opts ...grpc.DialOption) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	watchdog := time.AfterFunc(timeout, func() { end(errFollowerStalled) })
	defer watchdog.Stop()
	stream, hangUp, err := waitlistgrpc.Dial(ctx, leader, pb.NewLeaderClient, pb.LeaderClient.Follow, opts...)
	if err != nil {
		return err
	}
	defer hangUp()

	err = serveStream(ctx, store, timeout, stream.Recv, func(frame *pb.Response) error {
		watchdog.Reset(timeout)
		defer watchdog.Stop() // an idle stream stays
		if err := stream.Send(frame); err != io.EOF {
			return err
		}
		return nil // the stream has ended, and Recv returns the reason
	})

	// Let the leader end the stream. Hanging up would discard the frame that reports err.
	watchdog.Reset(timeout)
	_ = stream.CloseSend() // always nil
	<-stream.Context().Done()
	return err
}
