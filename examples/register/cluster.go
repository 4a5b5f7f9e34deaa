package main

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A cluster runs nodes in one process, each with a port on loopback and a connection to every other.
type cluster struct {
	nodes     map[string]*node
	listeners map[string]net.Listener
	throttles map[string]*throttle
	tasks     sync.WaitGroup

	mu     sync.Mutex
	conns  map[string][]net.Conn // by the node that has dialed them, since their last break
	cutOff string                // the node whose dials fail
}

func startCluster(clock waitlist.Clock, names ...string) (*cluster, error) {
	c := &cluster{nodes: map[string]*node{}, listeners: map[string]net.Listener{}, throttles: map[string]*throttle{}}
	c.conns = map[string][]net.Conn{}
	for _, name := range names {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, errors.Join(err, c.stop())
		}
		c.listeners[name], c.throttles[name] = listener, new(throttle)
	}
	for i, name := range names {
		others := slices.Concat(names[:i], names[i+1:])
		n := newNode(name, others, clock)
		c.nodes[name] = n
		c.tasks.Go(func() { c.accept(n, name) })
		for _, peer := range others {
			n.Connect(peer, func(ctx context.Context) (net.Conn, error) { return c.dial(ctx, name, peer) })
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

func (c *cluster) dial(ctx context.Context, from, to string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if from == c.cutOff {
		return nil, errors.New("network is unreachable")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", c.listeners[to].Addr().String())
	if err == nil {
		c.conns[from] = append(c.conns[from], conn)
	}
	return conn, err
}

// breakConnections closes those that a node has dialed, which loses whatever is in flight.
func (c *cluster) breakConnections(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns[name] {
		conn.Close()
	}
	c.conns[name] = nil
}

// isolate breaks a node's connections, and keeps it from making new ones.
func (c *cluster) isolate(name string) {
	c.mu.Lock()
	c.cutOff = name
	c.mu.Unlock()
	c.breakConnections(name)
}

// stop shuts the nodes down, which closes their connections.
func (c *cluster) stop() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, n := range c.nodes {
		err = errors.Join(err, n.Shutdown(ctx))
	}
	for _, listener := range c.listeners {
		listener.Close()
	}
	c.tasks.Wait()
	return err
}
