package recipes

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

// These tests run node on grpc-go with its default limits, over loopback. They wait for events, and no request has a
// deadline, so a busy machine only slows them down.

// grpcReplica is a server behind a proxy.
type grpcReplica struct {
	replicapb.UnimplementedReplicaServer
	*proxy
	streams  atomic.Int64
	refusals atomic.Int64 // how many more streams get "starting"
	stored   set[uint64]  // versions
}

func startGRPCReplica(t *testing.T) *grpcReplica {
	r, server, listener := new(grpcReplica), grpc.NewServer(grpc.WaitForHandlers(true)), listen(t)
	replicapb.RegisterReplicaServer(server, r)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	r.proxy = startProxy(t, listener.Addr().String())
	return r
}

func (r *grpcReplica) Replicate(stream replicapb.Replica_ReplicateServer) error {
	if r.refusals.Add(-1) >= 0 {
		return status.Error(codes.Unavailable, "starting")
	}
	r.streams.Add(1)
	for {
		batch, err := stream.Recv()
		if err != nil {
			return err
		}
		var frame replicapb.Responses
		for _, w := range batch.Writes {
			response := &replicapb.Response{Id: w.Id, Result: replicapb.Response_CONFLICT}
			if w.Version > 0 {
				r.stored.add(w.Version)
				response.Result = replicapb.Response_STORED
			}
			frame.Responses = append(frame.Responses, response)
		}
		if err := stream.Send(&frame); err != nil {
			return err
		}
	}
}

// grpcNode is a node that needs the ack of any one replica.
type grpcNode struct {
	node
	t           *testing.T
	lines       lineChannel
	connections sync.WaitGroup
}

func startGRPCNode(t *testing.T, timeout time.Duration, replicas ...*grpcReplica) *grpcNode {
	n := &grpcNode{t: t, lines: make(lineChannel, 1000)}
	n.writes = waitlist.New[uint64](waitlist.Options{Timeout: waitlist.Forever})
	n.opts = pipeline.Options{Timeout: timeout, Logger: slog.New(slog.NewTextHandler(n.lines, nil))}
	peers := roster.IDs(five[:len(replicas)]...)
	n.quorum = waitlist.AtLeast(1, peers...)
	for i, r := range replicas {
		n.connections.Go(func() {
			_ = n.connect(t.Context(), peers[i], func(ctx context.Context) (conn, error) {
				return dialGRPC(ctx, r.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
			})
		})
	}
	t.Cleanup(n.connections.Wait)
	return n
}

// start writes the versions from 1 to count, and returns a function that waits for their success.
func (n *grpcNode) start(count, size int) (wait func()) {
	var replies sync.WaitGroup
	replies.Add(count)
	value := strings.Repeat("\xff", size)
	for version := range uint64(count) {
		n.write(row{"k", value, version + 1}, func(err error) {
			assert.NoError(n.t, err)
			replies.Done()
		})
	}
	return replies.Wait
}

type lineChannel chan string

func (c lineChannel) Write(line []byte) (int, error) {
	c <- string(line)
	return len(line), nil
}

func TestGRPC_WritesThatPileUpDuringAnOutageFitInTheStream(t *testing.T) {
	r := startGRPCReplica(t)
	r.refusals.Store(1 << 30)
	n := startGRPCNode(t, time.Hour, r)
	assert.Contains(t, <-n.lines, "code = Unavailable desc = starting")
	wait := n.start(200, 64<<10)
	r.refusals.Store(0)
	wait()
	assert.EqualValues(t, 1, r.streams.Load())
}

func TestGRPC_TooLargeWriteHarmsNoOther(t *testing.T) {
	r := startGRPCReplica(t)
	n := startGRPCNode(t, time.Hour, r)
	write := func(r row) error { return await(func(done func(error)) { n.write(r, done) }) }
	assert.ErrorIs(t, write(row{value: strings.Repeat("x", 5<<20), version: 1}), waitlist.ErrTooLarge)
	assert.Equal(t, errConflict, write(row{}))
	n.start(3, 2<<20-row{key: "k"}.size())()
	assert.EqualValues(t, 1, r.streams.Load())
}

func TestGRPC_FrozenPeerIsDialedOnANewSocket(t *testing.T) {
	for name, size := range map[string]int{"blocked in Recv": 1, "blocked in Send": 64 << 10} {
		t.Run(name, func(t *testing.T) {
			r := startGRPCReplica(t)
			n := startGRPCNode(t, time.Second/2, r)
			n.start(1, 1)()
			r.freeze()
			wait := n.start(100, size)
			<-r.heldUp // the handshake of the next connection, which hangs too
			r.acceptAgain()
			wait()
			assert.Regexp(t, "no response|timed out", <-n.lines)
		})
	}
}

func TestGRPC_ShutdownWaitsForASlowerPeer(t *testing.T) {
	fast, slow := startGRPCReplica(t), startGRPCReplica(t)
	n := startGRPCNode(t, time.Hour, fast, slow)
	_, err := n.writes.Wait(t.Context(), 0, waitlist.All(n.quorum.Members()...), nil, waitlist.Message(message{row: row{version: 1}}))
	require.NoError(t, err, "both are connected")

	slow.freeze()
	n.start(1000, 100)()
	require.NoError(t, n.writes.Shutdown(t.Context()))
	slow.thaw()
	n.connections.Wait()
	for version := range uint64(1000) {
		require.True(t, slow.stored.has(version+1), version+1)
	}
}

func TestGRPC_ShutdownDoesNotWaitForAFrozenPeer(t *testing.T) {
	r := startGRPCReplica(t)
	n := startGRPCNode(t, time.Second/2, r)
	n.start(1, 1)()
	r.freeze()
	for range 100 {
		n.write(row{value: strings.Repeat("x", 64<<10)}, func(err error) { assert.ErrorIs(t, err, waitlist.ErrClosed) })
	}
	require.NoError(t, n.writes.Close())
	n.connections.Wait()
}
