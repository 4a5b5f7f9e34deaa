package recipes

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

var plaintext = grpc.WithTransportCredentials(insecure.NewCredentials())

// grpcNode is the node of the tests on gRPC.
type grpcNode struct {
	node
	t           *testing.T
	peers       []waitlist.PeerID
	lines       lineChannel
	connections sync.WaitGroup
}

func newGRPCNode(t *testing.T, writeTimeout time.Duration, opts pipeline.Options, needed, replicas int) *grpcNode {
	n := &grpcNode{t: t, lines: make(lineChannel, 1000)}
	n.writes = waitlist.New[uint64](waitlist.Options{Timeout: writeTimeout})
	n.opts = opts
	n.opts.Logger = slog.New(slog.NewTextHandler(n.lines, nil))
	for i := range replicas {
		n.peers = append(n.peers, waitlist.PeerID(i+1))
	}
	n.quorum = waitlist.AtLeast(needed, n.peers...)
	t.Cleanup(n.connections.Wait)
	return n
}

func (n *grpcNode) run(replica int, dial func(context.Context) (conn, error)) {
	n.connections.Go(func() { _ = n.connect(n.t.Context(), n.peers[replica], dial) })
}

// put writes a row, and waits for the reply.
func (n *grpcNode) put(r row) error {
	reply := make(chan error, 1)
	n.write(r, func(err error) { reply <- err })
	return <-reply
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

// rowStore is the state of a replica. It has a conflict with version 0, and cannot store the key "bad".
type rowStore struct {
	latency  atomic.Int64 // of each write, as a time.Duration
	starting atomic.Bool
	versions sync.Map

	refusing atomic.Bool  // new streams
	streams  atomic.Int64 // that were not refused
	handlers atomic.Int64 // that have not returned
}

func (s *rowStore) store(ctx context.Context, r row) error {
	select {
	case <-time.After(time.Duration(s.latency.Load())):
	case <-ctx.Done():
		return ctx.Err()
	}
	switch {
	case s.starting.Load():
		return errStarting
	case r.key == "bad":
		return errors.New("invalid key")
	case r.version == 0:
		return errConflict
	}
	s.versions.Store(r.version, nil)
	return nil
}

func (s *rowStore) has(version uint64) bool {
	_, ok := s.versions.Load(version)
	return ok
}

func (s *rowStore) countStreams() grpc.ServerOption {
	return grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return s.handle(func() error { return handle(server, stream) })
	})
}

func (s *rowStore) handle(handler func() error) error {
	if s.refusing.Load() {
		return status.Error(codes.Unavailable, "starting")
	}
	s.streams.Add(1)
	s.handlers.Add(1)
	defer s.handlers.Add(-1)
	return handler()
}
