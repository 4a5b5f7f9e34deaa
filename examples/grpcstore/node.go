package main

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// A node keeps the newest version of each key, so writes may arrive late or twice.
type node struct {
	pb.UnimplementedReplicaServer
	server *grpc.Server
	delay  atomic.Int64 // injected latency, in nanoseconds

	mu      sync.Mutex
	entries map[string]*pb.Entry
}

func (n *node) Read(_ context.Context, req *pb.GetRequest) (*pb.Entry, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return cmp.Or(n.entries[req.Key], &pb.Entry{}), nil
}

func (n *node) Write(_ context.Context, req *pb.Batch) (*pb.Ack, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range req.Entries {
		if e.Version > n.entries[e.Key].GetVersion() {
			n.entries[e.Key] = e
		}
	}
	return &pb.Ack{}, nil
}

func (n *node) injectDelay(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	select {
	case <-time.After(time.Duration(n.delay.Load())):
		return next(ctx, req)
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}
