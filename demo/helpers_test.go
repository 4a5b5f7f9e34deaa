package main

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// patience is a timeout or grace period that no test reaches. If one hangs, go test ends it.
const patience = 24 * time.Hour

// await polls until a condition holds.
func await(holds func() bool) {
	for !holds() {
		time.Sleep(time.Millisecond)
	}
}

// isDown reports whether a leader has noticed that a peer is down.
func isDown(lead cluster.Leader, peer waitlist.PeerID) bool {
	if l, ok := lead.(*logLeader); ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		return slices.Contains(l.down, peer)
	}
	return lead.(*coordinator).peers[peer].Down.Load()
}

// started starts a cluster whose nodes have found each other. It stops with the
// test.
func started(t *testing.T, cfg scenario.Config) (*cluster.Cluster, cluster.Leader, *scenario.Metrics) {
	t.Helper()
	metrics := new(scenario.Metrics)
	c, err := cluster.Start(t.Context(), cfg.Faults, cfg.Keep, func(n *cluster.Node) (cluster.Leader, error) { return newLeader(n, cfg, metrics) })
	require.NoError(t, err)
	t.Cleanup(c.Stop)
	return c, c.Leader, metrics
}

// A rawClient is a client's connection whose frames the test makes by hand.
type rawClient struct {
	conn net.Conn
	in   *wire.FrameReader
}

func dialRaw(t *testing.T, n *cluster.Node) *rawClient {
	t.Helper()
	conn, in := connect(t, n, wire.Hello{Token: n.Token, Client: true})
	return &rawClient{conn, in}
}

// talk writes a frame to a leader and returns the next so many replies.
func talk(t *testing.T, c *rawClient, frame []byte, replies int) (got []wire.Reply) {
	t.Helper()
	written := make(chan error, 1)
	go func() { // the leader may reply before it has read all
		_, err := c.conn.Write(frame)
		written <- err
	}()
	for len(got) < replies {
		k, body, err := c.in.Next()
		require.NoError(t, err)
		require.Equal(t, wire.KindReply, k)
		batch, err := wire.DecodeReplies(body)
		require.NoError(t, err)
		got = append(got, batch...)
	}
	require.NoError(t, <-written)
	require.Len(t, got, replies)
	return got
}
