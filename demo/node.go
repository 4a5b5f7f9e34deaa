package main

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A node is a listener, a store, and a link to every other node. All nodes are
// built alike; the one that has a leader leads.
type node struct {
	id     waitlist.PeerID
	token  uint64
	faults faults
	store  *store
	lead   leader // nil: a follower. Written before start.
	ln     net.Listener

	ackBytes int // limits the acks queued for one leader

	ctx    context.Context // ends when the node stops
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

func newNode(id waitlist.PeerID, token uint64, f faults, s *store) (*node, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n := &node{id: id, token: token, faults: f, ackBytes: boxBytes, store: s, ln: ln, conns: make(map[net.Conn]struct{})}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n, nil
}

func (n *node) addr() string { return n.ln.Addr().String() }

// stop closes the listener and every connection, as a crash would, and waits
// for nothing. The store stays.
func (n *node) stop() {
	n.cancel()
	n.ln.Close()
	n.Disconnect()
}

// Disconnect breaks the connections that are open now.
func (n *node) Disconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.Close()
	}
}

// wait returns when everything that the node ran is gone.
func (n *node) wait() { n.tasks.Wait() }

// hold registers a connection, so that stop closes it.
func (n *node) hold(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		c.Close()
		return false
	}
	n.conns[c] = struct{}{}
	return true
}

func (n *node) drop(c net.Conn) {
	c.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// pause waits, unless the node stops.
func (n *node) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-n.ctx.Done():
	}
}

func (n *node) accept() {
	for {
		c, err := n.ln.Accept()
		switch {
		case n.ctx.Err() != nil:
			if err == nil {
				c.Close()
			}
			return
		case err != nil: // out of file descriptors, say: it may pass
			n.pause(10 * time.Millisecond)
		default:
			n.tasks.Go(func() { n.serve(c) })
		}
	}
}

// serve runs a connection that somebody else has opened.
func (n *node) serve(c net.Conn) {
	if !n.hold(c) {
		return
	}
	defer n.drop(c)
	in := newFrameReader(c)
	who, err := greet(c, in, hello{token: n.token, peer: n.id})
	switch {
	case err != nil:
	case !who.client:
		_ = n.follow(c, in) // the link at the other end notices, and dials again
	case n.lead != nil:
		n.serveClient(c, in)
	}
}
