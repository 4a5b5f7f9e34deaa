package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
)

func requireForgotten(t *testing.T, c *cluster, p *peer) {
	t.Helper()
	for _, g := range c.groups.all() {
		_, enrolled := g.Roster().Lookup(p)
		require.False(t, enrolled)
	}
}

// pause holds a host's RPCs until resume is closed.
func pause(h *host) (resume chan struct{}) {
	resume = make(chan struct{})
	h.inject(func(ctx context.Context) error {
		select {
		case <-resume:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	return resume
}

func TestReplacingEveryNodeUnderLoadLosesNoWrite(t *testing.T) {
	ctx, c, _ := start(t)
	keys, batch := sampleData("first", 300)
	must(c.client.BatchPut(ctx, batch))
	for _, old := range c.topology.current().peers() {
		_, err := c.replaceUnderLoad(ctx, old)
		require.NoError(t, err)
		requireForgotten(t, c, old)
	}
	require.NoError(t, c.readBack(ctx, keys))
}

func TestReplacingADeadNodeRestoresTheQuorumOfItsWrites(t *testing.T) {
	ctx, c, _ := start(t)
	peers := c.topology.current().replicas("k")
	old, fresh := peers[0], c.startNode(peers[0].zone)
	c.hosts[peers[2]].inject(fail(codes.Unavailable))
	must(c.client.Put(ctx, entry("v")))
	c.hosts[old].server.Stop()
	require.NoError(t, c.replace(ctx, old, fresh))
	require.Equal(t, "v", c.hosts[fresh].value("k"))
}

func TestTransferDoesNotOvertakeAWriteOnTheOldRing(t *testing.T) {
	ctx, c, _ := start(t)
	peers := c.topology.current().replicas("k")
	old, fresh := peers[0], c.startNode(peers[0].zone)
	first, second := pause(c.hosts[old]), pause(c.hosts[peers[1]])
	c.hosts[peers[2]].inject(fail(codes.Unavailable))
	put, replaced := make(chan codes.Code, 1), make(chan error, 1)
	go func() { put <- code(c.client.Put(ctx, entry("v"))) }()
	until(t, func() bool { return c.writes.List().Len() == 1 })
	go func() { replaced <- c.replace(ctx, old, fresh) }()
	until(t, func() bool { return len(c.topology.current().replicas("k")) == 4 })
	require.Zero(t, c.transfers.List().Stats().Added)

	close(first)
	close(second)
	require.Equal(t, codes.OK, <-put)
	require.NoError(t, <-replaced)
	require.Equal(t, "v", c.hosts[fresh].value("k"))
	requireForgotten(t, c, old)
}

func TestWriteDuringTransferIsNotAcknowledgedByTheLeavingNodeAlone(t *testing.T) {
	ctx, c, clock := start(t)
	peers := c.topology.current().replicas("k")
	old, fresh := peers[0], c.startNode(peers[0].zone)
	must(c.client.Put(ctx, entry("before")))
	resume := pause(c.hosts[fresh])
	put, replaced := make(chan codes.Code, 1), make(chan error, 1)
	go func() { replaced <- c.replace(ctx, old, fresh) }()
	until(t, func() bool { return c.transfers.List().Len() == 1 })

	c.hosts[peers[2]].inject(fail(codes.Unavailable))
	go func() { put <- code(c.client.Put(ctx, entry("during"))) }()
	until(t, func() bool { return c.hosts[old].value("k") == "during" && c.hosts[peers[1]].value("k") == "during" })
	until(t, func() bool { clock.Advance(100 * time.Millisecond); return len(put) > 0 })
	require.Equal(t, codes.DeadlineExceeded, <-put)
	close(resume)
	require.NoError(t, <-replaced)
}

func TestFailedReplacementLeavesTheRingAsItWas(t *testing.T) {
	ctx, c, _ := start(t)
	peers := c.topology.current().replicas("k")
	old, fresh := peers[0], c.startNode(peers[0].zone)
	must(c.client.Put(ctx, entry("v")))
	require.ErrorContains(t, c.replace(ctx, peers[1], fresh), "in its zone")
	c.hosts[fresh].server.Stop()
	require.ErrorContains(t, c.replace(ctx, old, fresh), "write to node7")
	require.Equal(t, peers, c.topology.current().replicas("k"))
	require.Equal(t, "v", string(must(c.client.Get(ctx, &pb.GetRequest{Key: "k"})).Value))
}
