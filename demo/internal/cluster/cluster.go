// Package cluster runs three nodes on loopback TCP, one of them with a [Leader]. Each has a [Store], and the leader
// tracks what it has yet to send to each follower: writes, hints and log entries.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Cluster is three nodes that know each other. Node 1 leads. The others may
// die and return.
type Cluster struct {
	Token  uint64
	Leader Leader

	mu    sync.Mutex
	nodes []*Node // by id: the one that runs, or ran last
}

const (
	LeaderID = waitlist.PeerID(1)
	Size     = 3
)

// Members returns the ids of all nodes.
func Members() []waitlist.PeerID { return []waitlist.PeerID{LeaderID, 2, 3} }

// Start starts the nodes, whose stores keep so many writes, and waits until the leader is connected to the others.
func Start(ctx context.Context, f wire.Faults, keep int, newLeader func(*Node) (Leader, error)) (_ *Cluster, err error) {
	c := &Cluster{Token: rand.Uint64()}
	defer func() {
		if err != nil {
			c.Stop()
		}
	}()
	for _, id := range Members() {
		n, err := newNode(id, c.Token, f, NewStore(keep))
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	first := c.nodes[0]
	if c.Leader, err = newLeader(first); err != nil {
		return nil, err
	}
	first.leader = c.Leader
	first.tasks.Go(first.accept)

	ctx, cancel := context.WithTimeoutCause(ctx, 5*wire.Patience, errors.New("the nodes do not reach each other on 127.0.0.1"))
	defer cancel()
	for _, n := range c.nodes[1:] {
		up := make(wire.Signal, 1)
		n.tasks.Go(n.accept)
		first.tasks.Go(func() { first.link(n.ID, c.Addr, up.Notify) })
		first.tasks.Go(func() { first.resend(n.ID) })
		select {
		case <-up:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return c, nil
}

// Nodes returns all nodes, alive or not, in order of id.
func (c *Cluster) Nodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// Node returns the node that runs under an id, or was the last to do so.
func (c *Cluster) Node(id waitlist.PeerID) *Node { return c.Nodes()[id-1] }

// Addr returns where a node listens. A node that returns listens elsewhere.
func (c *Cluster) Addr(id waitlist.PeerID) string { return c.Node(id).Addr() }

// Kill stops a node as a crash would, and waits for nothing.
func (c *Cluster) Kill(id waitlist.PeerID) { c.Node(id).stop() }

// Restart starts a node again that has died, with the store that it had.
func (c *Cluster) Restart(id waitlist.PeerID) error {
	old := c.Node(id)
	old.tasks.Wait() // it is dead, so this takes no longer than its goroutines need to notice
	n, err := newNode(id, c.Token, old.Faults, old.Store)
	if err != nil {
		return fmt.Errorf("peer %d does not return: %w", id, err)
	}
	n.tasks.Go(n.accept)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id-1] = n
	return nil
}

// Alive returns the nodes that run, by their ids.
func (c *Cluster) Alive() []*Node {
	return slices.DeleteFunc(c.Nodes(), func(n *Node) bool { return n.ctx.Err() != nil })
}

// Stop stops all nodes and returns when everything they ran is gone. Nobody may
// revive one meanwhile.
func (c *Cluster) Stop() {
	all := c.Nodes()
	for _, n := range all {
		n.stop()
	}
	for _, n := range all {
		n.tasks.Wait()
	}
}

// CatchUp waits until no live follower lags, or the grace period ends.
func (c *Cluster) CatchUp(grace time.Duration) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < grace; <-tick.C {
		behind := slices.ContainsFunc(c.Alive(), func(n *Node) bool {
			return n.ID != LeaderID && c.Leader.Lag(n.ID) > 0
		})
		if !behind {
			return
		}
	}
}
