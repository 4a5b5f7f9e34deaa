package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

// A coordinator reads and writes each key on a majority of its replicas.
type coordinator struct {
	pb.UnimplementedStoreServer
	group    *fanout.Group[*peer]
	ring     ring
	versions versions
}

func (c *coordinator) Put(ctx context.Context, e *pb.Entry) (*pb.Ack, error) {
	return c.BatchPut(ctx, &pb.Batch{Entries: []*pb.Entry{e}})
}

// BatchPut sends one RPC to each node, and returns when every entry has its quorum.
func (c *coordinator) BatchPut(ctx context.Context, req *pb.Batch) (*pb.Ack, error) {
	c.versions.stamp(req.Entries)
	replicas := func(i int) ([]*peer, int, error) {
		return c.ring.replicas(req.Entries[i].Key), 0, validate(req.Entries[i]) // 0: a majority
	}
	write := func(ctx context.Context, p *peer, items []int) error {
		batch := &pb.Batch{}
		for _, i := range items {
			batch.Entries = append(batch.Entries, req.Entries[i])
		}
		_, err := p.Write(ctx, batch)
		return err
	}
	// A failed batch is hinted too, since some replicas may have stored it.
	hint := func(all []fanout.Reply[*peer, []int], _ error) {
		for _, r := range all {
			if r.Err != nil {
				for _, i := range r.Value {
					r.Peer.hint(req.Entries[i])
				}
			}
		}
	}
	err := fanout.Batch(ctx, c.group, len(req.Entries), replicas, write, fanout.BatchOptions[*peer]{Settled: hint})
	return &pb.Ack{}, toStatus(err)
}

// Get reads two replicas, and the third if one of them fails or is slow.
func (c *coordinator) Get(ctx context.Context, req *pb.GetRequest) (*pb.Entry, error) {
	opts := fanout.Options[*peer, *pb.Entry]{Hedge: 5 * time.Millisecond, CancelUnused: true, Settled: repair}
	if req.NoHedge {
		opts.Hedge = waitlist.Forever
	}
	read := func(ctx context.Context, p *peer) (*pb.Entry, error) { return p.Read(ctx, req) }
	replies, err := fanout.Call(ctx, c.group, c.ring.replicas(req.Key), read, opts)
	if err != nil {
		return nil, toStatus(err)
	}
	if e := newest(replies); e.Version != 0 {
		return e, nil
	}
	return nil, status.Error(codes.NotFound, "no such key")
}

type reply = fanout.Reply[*peer, *pb.Entry]

// repair queues the newest version for each replica that returned an older one.
func repair(all []reply, _ error) {
	for _, r := range all {
		if e := newest(all); r.Err == nil && r.Value.GetVersion() < e.GetVersion() {
			r.Peer.hint(e)
		}
	}
}

func newest(replies []reply) *pb.Entry {
	byVersion := func(a, b reply) int { return cmp.Compare(a.Value.GetVersion(), b.Value.GetVersion()) }
	return slices.MaxFunc(replies, byVersion).Value
}
