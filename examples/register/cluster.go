package main

import (
	"context"
	"net"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// A cluster runs nodes in one process, each with a port on loopback and a connection to every other.
type cluster struct {
	nodes     map[string]*node
	listeners map[string]net.Listener
	pauses    map[string]*sync.RWMutex // locked while the node is paused
	tasks     sync.WaitGroup
	ctx       context.Context // ends the connections
	cancel    context.CancelFunc

	mu    sync.Mutex
	conns []net.Conn // dialed since the last break
}

func startCluster(clock waitlist.Clock, names ...string) (*cluster, error) {
	c := &cluster{nodes: map[string]*node{}, listeners: map[string]net.Listener{}, pauses: map[string]*sync.RWMutex{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	for _, name := range names {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			c.stop()
			return nil, err
		}
		c.listeners[name], c.pauses[name] = listener, new(sync.RWMutex)
	}
	for i, name := range names {
		others := slices.Concat(names[:i], names[i+1:])
		n := newNode(name, others, clock)
		c.nodes[name] = n
		c.tasks.Go(func() { c.accept(n, name) })
		for _, peer := range others {
			dial := func(ctx context.Context) (net.Conn, error) { return c.dial(ctx, peer) }
			c.tasks.Go(func() { _ = n.Replicate(c.ctx, peer, dial) }) // fails only when c.ctx ends
		}
	}
	return c, nil
}

func (c *cluster) accept(n *node, name string) {
	for {
		conn, err := c.listeners[name].Accept()
		if err != nil {
			return
		}
		c.tasks.Go(func() { n.Serve(pausable{conn, c.pauses[name]}) })
	}
}

// pausable is a connection that delivers nothing while its node is paused.
type pausable struct {
	net.Conn
	pause *sync.RWMutex
}

func (c pausable) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.pause.RLock()
	defer c.pause.RUnlock()
	return n, err
}

// whilePaused calls f while a node reads no message.
func (c *cluster) whilePaused(name string, f func() error) error {
	c.pauses[name].Lock()
	defer c.pauses[name].Unlock()
	return f()
}

func (c *cluster) dial(ctx context.Context, peer string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.listeners[peer].Addr().String())
	if err == nil {
		c.conns = append(c.conns, conn)
	}
	return conn, err
}

// breakConnections loses whatever is in flight. The nodes reconnect.
func (c *cluster) breakConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns = nil
}

// isolate breaks all connections for good.
func (c *cluster) isolate() {
	c.cancel()
	c.breakConnections() // at once
}

func (c *cluster) stop() {
	c.isolate()
	for _, listener := range c.listeners {
		listener.Close()
	}
	c.tasks.Wait()
}
