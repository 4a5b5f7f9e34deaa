package main

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist"
)

// A cluster runs nodes in one process, each with a port on loopback and a connection to every other.
type cluster struct {
	nodes     map[string]*node
	listeners map[string]net.Listener
	throttles map[string]*throttle
	tasks     sync.WaitGroup
	ctx       context.Context // ends the connections
	cancel    context.CancelFunc

	mu    sync.Mutex
	conns []net.Conn // dialed since the last break
}

func startCluster(clock waitlist.Clock, names ...string) (*cluster, error) {
	c := &cluster{nodes: map[string]*node{}, listeners: map[string]net.Listener{}, throttles: map[string]*throttle{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	for _, name := range names {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			c.stop()
			return nil, err
		}
		c.listeners[name], c.throttles[name] = listener, new(throttle)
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
		c.tasks.Go(func() { n.Serve(throttled{conn, c.throttles[name]}) })
	}
}

// A throttle holds the turns of a node that is paused or slow, and otherwise nil. Each response takes a turn.
type throttle = atomic.Pointer[chan struct{}]

type throttled struct {
	net.Conn
	turns *throttle
}

func (c throttled) Write(response []byte) (int, error) {
	if turns := c.turns.Load(); turns != nil {
		<-*turns
	}
	return c.Conn.Write(response)
}

// whileSlow calls f while a node sends only as many responses as f allows.
func (c *cluster) whileSlow(name string, f func(allow func(responses int)) error) error {
	turns := make(chan struct{}, 1<<20)
	c.throttles[name].Store(&turns)
	defer c.throttles[name].Store(nil)
	defer close(turns)
	return f(func(responses int) {
		for range min(responses, cap(turns)-len(turns)) {
			turns <- struct{}{}
		}
	})
}

// whilePaused calls f while a node sends no response.
func (c *cluster) whilePaused(name string, f func() error) error {
	return c.whileSlow(name, func(func(int)) error { return f() })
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
