package cluster

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Node is a listener and a store. One node also has a Leader, and connects to the others.
type Node struct {
	ID     waitlist.PeerID
	Token  uint64
	Faults wire.Faults
	Store  *Store
	leader Leader // nil: a follower. Written before start.
	ln     net.Listener

	ackBytes int // limits the acks queued for one leader

	ctx    context.Context // ends when the node stops
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

func newNode(id waitlist.PeerID, token uint64, f wire.Faults, s *Store) (*Node, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n := &Node{ID: id, Token: token, Faults: f, ackBytes: wire.OutboxBytes, Store: s, ln: ln, conns: make(map[net.Conn]struct{})}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n, nil
}

func (n *Node) Addr() string { return n.ln.Addr().String() }

// stop closes the listener and every connection, as a crash would, and waits
// for nothing. The store stays.
func (n *Node) stop() {
	n.cancel()
	n.ln.Close()
	n.Disconnect()
}

// Disconnect breaks the connections that are open now.
func (n *Node) Disconnect() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		c.Close()
	}
}

// track registers a connection, so that stop closes it.
func (n *Node) track(c net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil {
		c.Close()
		return false
	}
	n.conns[c] = struct{}{}
	return true
}

func (n *Node) untrack(c net.Conn) {
	c.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// pause waits, unless the node stops.
func (n *Node) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-n.ctx.Done():
	}
}

func (n *Node) accept() {
	for n.ctx.Err() == nil {
		c, err := n.ln.Accept()
		if err != nil {
			n.pause(10 * time.Millisecond) // closed, or out of file descriptors, which may pass
			continue
		}
		n.tasks.Go(func() { n.serve(c) })
	}
}

// serve runs a connection that somebody else has opened.
func (n *Node) serve(c net.Conn) {
	if !n.track(c) {
		return
	}
	defer n.untrack(c)
	in := wire.NewFrameReader(c)
	who, err := wire.Handshake(c, in, wire.Hello{Token: n.Token, Peer: n.ID})
	switch {
	case err != nil:
	case !who.Client:
		_ = n.follow(c, in) // the link at the other end notices, and dials again
	case n.leader != nil:
		n.serveClient(c, in)
	}
}
