package recipes

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// dialGRPC opens a stream for node.connect, on a client of its own. With gRPC's default limits and the list's, a write is
// either rejected at once or fits in the stream, and a peer that has frozen is dialed on a new socket.
//
// A shared client would open the next stream on the same dead socket, unless it has a keepalive, and would add its own
// backoff.
func dialGRPC(ctx context.Context, target string, opts ...grpc.DialOption) (conn, error) {
	client, err := grpc.NewClient(target, opts...)
	if err != nil {
		return nil, err
	}
	stream, err := replicapb.NewReplicaClient(client).Replicate(ctx)
	if err != nil {
		client.Close()
		return nil, err
	}
	return grpcConn{client, stream}, nil
}

type grpcConn struct {
	client *grpc.ClientConn
	stream replicapb.Replica_ReplicateClient
}

func (c grpcConn) Send(batch []message) error {
	writes := make([]*replicapb.Write, len(batch))
	for i, m := range batch {
		writes[i] = &replicapb.Write{Id: m.id, Key: []byte(m.row.key), Value: []byte(m.row.value), Version: m.row.version}
	}
	return c.stream.Send(&replicapb.Writes{Writes: writes})
}

func (c grpcConn) Recv() (responses []response, err error) {
	frame, err := c.stream.Recv()
	for _, r := range frame.GetResponses() {
		responses = append(responses, response{r.GetId(), resultError(r.GetResult())})
	}
	return responses, err
}

// Close cannot be CloseSend, which interrupts neither Send nor Recv, and must not overlap Send.
func (c grpcConn) Close() error { return c.client.Close() }

func resultError(result replicapb.Response_Result) error {
	switch result {
	case replicapb.Response_STORED:
		return nil
	case replicapb.Response_CONFLICT:
		return errConflict
	}
	return errors.New("replica could not store the write")
}
