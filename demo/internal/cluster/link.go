package cluster

import (
	"fmt"
	"net"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

const (
	redialDelay    = time.Millisecond // after a connection broke
	minDialBackoff = 5 * time.Millisecond
	maxDialBackoff = 100 * time.Millisecond
)

// link keeps the leader connected to a follower until the leader stops.
func (n *Node) link(peer waitlist.PeerID, addr func(waitlist.PeerID) string, up func()) {
	for wait := minDialBackoff; n.ctx.Err() == nil; {
		if n.Connect(peer, addr(peer), up) {
			wait = minDialBackoff
			n.pause(redialDelay)
			continue
		}
		n.pause(wait)
		wait = min(2*wait, maxDialBackoff)
	}
}

// Connect dials a follower, calls up, and serves the connection until it breaks. It reports whether it connected.
//
// A broken connection says nothing about the follower, which may be back in a moment. It is down only if dialing or the
// handshake fails.
func (n *Node) Connect(peer waitlist.PeerID, addr string, up func()) bool {
	c, in, err := n.dial(peer, addr)
	if err != nil {
		if n.ctx.Err() == nil {
			n.leader.Unreachable(peer, err)
		}
		return false
	}
	defer n.untrack(c)
	out := n.leader.Connected(peer)
	up()
	_ = wire.Serve(c, in, out, n.Faults, func(k wire.Kind, body []byte) error {
		return n.leader.Receive(peer, k, body) // the connection identifies the sender, never the frame
	})
	return true
}

func (n *Node) dial(peer waitlist.PeerID, addr string) (net.Conn, *wire.FrameReader, error) {
	dialer := net.Dialer{Timeout: wire.Patience}
	c, err := dialer.DialContext(n.ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	if !n.track(c) {
		return nil, nil, net.ErrClosed
	}
	in := wire.NewFrameReader(c)
	who, err := wire.Handshake(c, in, wire.Hello{Token: n.Token, Peer: n.ID})
	if err == nil && who.Peer != peer {
		err = fmt.Errorf("this is peer %d", who.Peer)
	}
	if err != nil {
		n.untrack(c)
		return nil, nil, err
	}
	return c, in, nil
}

// resend drives the leader's retransmissions to a follower. An ack is overdue after two network delays.
func (n *Node) resend(peer waitlist.PeerID) {
	for n.ctx.Err() == nil {
		n.pause(20*time.Millisecond + 2*n.Faults.Delay)
		n.leader.Resend(peer)
	}
}
