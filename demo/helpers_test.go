package main

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/kit"
)

// sized returns small under the race detector and with -short, and otherwise full.
func sized(full, small int) int {
	if kit.UnderRace() || testing.Short() {
		return small
	}
	return full
}

// started starts a cluster whose nodes have found each other. It stops with the
// test.
func started(t *testing.T, cfg config) (*cluster, leader, *ledger) {
	t.Helper()
	led := newLedger()
	c, err := startCluster(t.Context(), cfg.faults, cfg.keep, func(n *node) (leader, error) { return newLeader(n, cfg, led) })
	require.NoError(t, err)
	t.Cleanup(c.stop)
	return c, c.lead, led
}

// A rawClient is a client's connection whose frames the test makes by hand.
type rawClient struct {
	conn net.Conn
	in   *frameReader
}

func dialRaw(t *testing.T, n *node) *rawClient {
	t.Helper()
	conn, in := connect(t, n, hello{token: n.token, client: true})
	return &rawClient{conn, in}
}

// talk writes a frame to a leader and returns the next so many answers.
func talk(t *testing.T, c *rawClient, frame []byte, answers int) (got []answer) {
	t.Helper()
	require.NoError(t, c.conn.SetDeadline(time.Now().Add(20*time.Second)))
	written := make(chan error, 1)
	go func() { // the leader may answer before it has read all
		_, err := c.conn.Write(frame)
		written <- err
	}()
	for len(got) < answers {
		k, body, err := c.in.next()
		require.NoError(t, err)
		require.Equal(t, kindAnswer, k)
		batch, err := decodeAnswers(body)
		require.NoError(t, err)
		got = append(got, batch...)
	}
	require.NoError(t, <-written)
	require.Len(t, got, answers)
	return got
}
