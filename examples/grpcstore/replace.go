package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/fanout"
)

// replace moves the keys of old, which may be dead, to a new node in its zone. If it fails, the ring is as before.
// Requests continue meanwhile, and every acknowledged write stays in two zones.
//
// The new node first joins the old one as a replica of its keys. Once the requests that use the previous ring have ended,
// those keys are copied to it, and then the old node leaves the ring. With several coordinators, the copy must wait for
// those requests on all of them.
func (c *coordinator) replace(ctx context.Context, old, fresh *peer) error {
	c.topology.changing.Lock()
	defer c.topology.changing.Unlock()
	before := c.topology.current()
	members := before.peers()
	if !slices.Contains(members, old) || slices.Contains(members, fresh) || fresh.zone != old.zone {
		return fmt.Errorf("replace %v by %v: need a member, and a new node in its zone", old, fresh)
	}
	after := before.reassign(old, fresh)
	defer c.prune()

	// A zone counts only if all its replicas succeed, so from here on a quorum holds in both rings.
	c.topology.set(before.reassign(old, old, fresh))

	// Earlier writes are decided by now. Each that succeeded is in two zones, so any two whole zones have them all.
	send := func(ctx context.Context, p *peer) (struct{}, error) {
		return struct{}{}, transfer(ctx, p, fresh, after)
	}
	_, err := fanout.Call(ctx, c.transfers, members, send, fanout.Options[*peer, struct{}]{Zone: zoneOf, CancelUnused: true})
	if err != nil {
		c.topology.set(before)
		return fmt.Errorf("replace %v by %v: %w", old, fresh, err)
	}
	c.topology.set(after)
	return nil
}

// prune makes the groups forget the nodes that have left the ring.
func (c *coordinator) prune() {
	members := c.topology.current().peers()
	for _, g := range c.groups.all() {
		g.Prune(func(p *peer) bool { return slices.Contains(members, p) })
	}
}

// transfer copies the entries of src that r assigns to dst.
func transfer(ctx context.Context, src, dst *peer, r ring) error {
	stream, err := src.Scan(ctx, &pb.ScanRequest{})
	if err != nil {
		return err
	}
	for {
		batch, err := stream.Recv()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		batch.Entries = slices.DeleteFunc(batch.Entries, func(e *pb.Entry) bool { return !slices.Contains(r.replicas(e.Key), dst) })
		if _, err := dst.Write(ctx, batch); err != nil {
			return fmt.Errorf("write to %v: %w", dst, err)
		}
	}
}
