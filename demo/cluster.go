package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A cluster is three nodes that know each other. Node 1 leads. The others may
// die and return.
type cluster struct {
	token  uint64
	faults faults
	lead   leader

	mu    sync.Mutex
	nodes []*node // by id: the one that runs, or ran last
}

const (
	leaderID = waitlist.PeerID(1)
	nodes    = 3
)

// members returns the ids of all nodes.
func members() []waitlist.PeerID { return []waitlist.PeerID{leaderID, 2, 3} }

// startCluster starts the nodes, whose stores keep so many writes, and waits until the leader is connected to the others.
func startCluster(ctx context.Context, f faults, keep int, newLeader func(*node) (leader, error)) (_ *cluster, err error) {
	c := &cluster{token: rand.Uint64(), faults: f}
	defer func() {
		if err != nil {
			c.stop()
		}
	}()
	for _, id := range members() {
		n, err := newNode(id, c.token, f, newStore(keep))
		if err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	first := c.nodes[0]
	if c.lead, err = newLeader(first); err != nil {
		return nil, err
	}
	first.lead = c.lead
	first.tasks.Go(first.accept)

	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Second, errors.New("the nodes do not reach each other on 127.0.0.1"))
	defer cancel()
	for _, n := range c.nodes[1:] {
		up := make(Signal, 1)
		n.tasks.Go(n.accept)
		first.tasks.Go(func() { first.link(n.id, c.addr, up.Notify) })
		first.tasks.Go(func() { first.resend(n.id) })
		select {
		case <-up:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return c, nil
}

// Nodes returns all nodes, alive or not, in order of id.
func (c *cluster) Nodes() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.nodes)
}

// node returns the node that runs under an id, or was the last to do so.
func (c *cluster) node(id waitlist.PeerID) *node { return c.Nodes()[id-1] }

// addr returns where a node listens. A node that returns listens elsewhere.
func (c *cluster) addr(id waitlist.PeerID) string { return c.node(id).addr() }

// kill stops a node as a crash would, and waits for nothing.
func (c *cluster) kill(id waitlist.PeerID) { c.node(id).stop() }

// revive starts a node again that has died, with the store that it had.
func (c *cluster) revive(id waitlist.PeerID) error {
	old := c.node(id)
	old.wait() // it is dead, so this takes no longer than its goroutines need to notice
	n, err := newNode(id, c.token, c.faults, old.store)
	if err != nil {
		return fmt.Errorf("peer %d does not return: %w", id, err)
	}
	n.tasks.Go(n.accept)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id-1] = n
	return nil
}

// alive returns the nodes that run, by their ids.
func (c *cluster) alive() []*node {
	return slices.DeleteFunc(c.Nodes(), func(n *node) bool { return n.ctx.Err() != nil })
}

// stop stops all nodes and returns when everything they ran is gone. Nobody may
// revive one meanwhile.
func (c *cluster) stop() {
	all := c.Nodes()
	for _, n := range all {
		n.stop()
	}
	for _, n := range all {
		n.wait()
	}
}

// catchUp waits until every living peer holds what the leader has for it, but no
// longer than its patience.
func (c *cluster) catchUp(patience time.Duration) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); time.Since(began) < patience; <-tick.C {
		behind := slices.ContainsFunc(c.alive(), func(n *node) bool {
			return n.id != leaderID && c.lead.lag(n.id) > 0
		})
		if !behind {
			return
		}
	}
}
