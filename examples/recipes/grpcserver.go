package recipes

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// replicaServer is the peer of dialGRPC. It responds once to every write, in order, and acks only what it has stored. A
// write that it cannot take harms no other. Register it with a server from newGRPCServer.
type replicaServer struct {
	replicapb.UnimplementedReplicaServer
	store storeFunc
}

// storeFunc returns nil once the row is durable, even if it was before. Otherwise it returns errConflict, errStarting, or
// another error, which it should log. It must return when ctx ends. Calls for different streams overlap.
type storeFunc func(ctx context.Context, r row) error

func (s replicaServer) Replicate(stream replicapb.Replica_ReplicateServer) error {
	if err := serveWrites(stream, s.store); err != io.EOF {
		return err
	}
	return nil
}

// writeStream is the replica's end of a stream, whichever side has dialed.
type writeStream interface {
	Context() context.Context
	Recv() (*replicapb.Writes, error)
	Send(*replicapb.Responses) error
}

// serveWrites responds to each write as soon as it is stored, so that a long batch does not look like a stall. If one
// write can take longer than the node's Timeout, send empty frames as heartbeats, and send them from this loop. Those of
// another goroutine would go on while the loop hangs.
func serveWrites(stream writeStream, store storeFunc) error {
	for ctx := stream.Context(); ; {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, w := range batch.GetWrites() {
			response := &replicapb.Response{Id: w.GetId()}
			switch err := store(ctx, row{string(w.GetKey()), string(w.GetValue()), w.GetVersion()}); {
			case err == nil:
				response.Result = replicapb.Response_STORED
			case errors.Is(err, errConflict):
				response.Result = replicapb.Response_CONFLICT
			case errors.Is(err, errStarting), ctx.Err() != nil: // a nack would be final, while the next stream retries
				return status.Error(codes.Unavailable, err.Error())
			default: // hanging up would bring the same write again, ahead of all others
				response.Result = replicapb.Response_FAILED
			}
			// Only a new stream repeats a write, so a response that is lost must end this one. After EOF, Recv says why.
			if err := stream.Send(&replicapb.Responses{Responses: []*replicapb.Response{response}}); err == io.EOF {
				break
			} else if err != nil {
				return err
			}
		}
	}
}

// maxFrameSize limits what a peer may send in one frame. A larger frame ends the stream, so keep the list's MaxBatchBytes
// below it.
const maxFrameSize = 4 << 20

// newGRPCServer returns a server that permits the pings of newStreamClient, and drops a client that has gone quiet. If
// maxConnectionAge is not 0, clients dial again at about that interval.
func newGRPCServer(maxConnectionAge time.Duration, opts ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxFrameSize),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time:                  10 * time.Second,
			Timeout:               10 * time.Second,
			MaxConnectionAge:      maxConnectionAge,
			MaxConnectionAgeGrace: 10 * time.Second, // gRPC no longer pings a connection that has reached its age
		}),
	}, opts...)...)
}

// stopGRPC returns when all handlers have. The clients of these recipes leave at once unless they are frozen. Any that
// stays is cut off after grace.
func stopGRPC(server *grpc.Server, grace time.Duration) {
	cutOff := time.AfterFunc(grace, server.Stop)
	defer cutOff.Stop()
	server.GracefulStop()
}
