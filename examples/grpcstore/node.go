package main

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

// A node keeps the newest version of each key, so writes may arrive late or twice. To delete a key, you would
// have to write a tombstone, or repair would bring it back.
//
// A node that restarts is empty, yet would count toward quorums, and nothing refills it but reads. Two such restarts hide
// keys, however far apart they are. So replace a dead node by one at a new address, before the next one restarts.
type node struct {
	pb.UnimplementedReplicaServer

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

func (n *node) MultiRead(_ context.Context, req *pb.Keys) (*pb.Batch, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	batch := &pb.Batch{}
	for _, key := range req.Keys {
		batch.Entries = append(batch.Entries, cmp.Or(n.entries[key], &pb.Entry{}))
	}
	return batch, nil
}

func (n *node) Scan(_ *pb.ScanRequest, stream pb.Replica_ScanServer) error {
	n.mu.Lock()
	snapshot := slices.Collect(maps.Values(n.entries))
	n.mu.Unlock()
	for entries := range slices.Chunk(snapshot, 100) {
		if err := stream.Send(&pb.Batch{Entries: entries}); err != nil {
			return err
		}
	}
	return nil
}
