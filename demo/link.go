package main

import (
	"fmt"
	"net"
	"time"

	"github.com/waitlist-go/waitlist"
)

const (
	redialDelay    = time.Millisecond // after a connection broke
	minDialBackoff = 5 * time.Millisecond
	maxDialBackoff = 100 * time.Millisecond
)

// link keeps the leader connected to a follower until the leader stops.
func (n *node) link(peer waitlist.PeerID, addr func(waitlist.PeerID) string, up func()) {
	for wait := minDialBackoff; n.ctx.Err() == nil; {
		if n.connect(peer, addr(peer), up) {
			wait = minDialBackoff
			n.pause(redialDelay)
			continue
		}
		n.pause(wait)
		wait = min(2*wait, maxDialBackoff)
	}
}

// connect dials a follower, calls up, and serves the connection until it breaks. It reports whether it connected.
//
// A broken connection says nothing about the follower, which may be back in a moment. It is down only if dialing or the
// handshake fails.
func (n *node) connect(peer waitlist.PeerID, addr string, up func()) bool {
	c, in, err := n.dial(peer, addr)
	if err != nil {
		if n.ctx.Err() == nil {
			n.lead.lost(peer, err)
		}
		return false
	}
	defer n.drop(c)
	out := n.lead.linked(peer)
	up()
	_ = converse(c, in, out, n.faults, func(k kind, body []byte) error {
		return n.lead.heard(peer, k, body) // the connection identifies the sender, never the frame
	})
	return true
}

func (n *node) dial(peer waitlist.PeerID, addr string) (net.Conn, *frameReader, error) {
	dialer := net.Dialer{Timeout: helloTimeout}
	c, err := dialer.DialContext(n.ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	if !n.hold(c) {
		return nil, nil, net.ErrClosed
	}
	in := newFrameReader(c)
	who, err := greet(c, in, hello{token: n.token, peer: n.id})
	if err == nil && who.peer != peer {
		err = fmt.Errorf("this is peer %d", who.peer)
	}
	if err != nil {
		n.drop(c)
		return nil, nil, err
	}
	return c, in, nil
}

// resend drives the leader's retransmissions to a follower. An ack is overdue after two network delays.
func (n *node) resend(peer waitlist.PeerID) {
	for n.ctx.Err() == nil {
		n.pause(20*time.Millisecond + 2*n.faults.delay)
		n.lead.repair(peer)
	}
}
