package cluster

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Leader replies to clients once a quorum holds their writes.
type Leader interface {
	// Submit takes a batch of writes. Each gets exactly one reply, on any goroutine.
	Submit(from *ClientConn, ops []wire.Op)
	// Connected returns the frames to send on a new connection to a follower.
	Connected(peer waitlist.PeerID) wire.Feed
	// Unreachable is called when an attempt to connect has failed.
	Unreachable(peer waitlist.PeerID, reason error)
	// Receive handles a frame from a follower. An error ends the connection.
	Receive(peer waitlist.PeerID, k wire.Kind, body []byte) error
	// Resend is called periodically, to resend what a follower has not acked.
	Resend(peer waitlist.PeerID)

	// For shutdown and reports.
	Lag(peer waitlist.PeerID) (writes int)
	Hinted(peer waitlist.PeerID) HintCount
	List() List
	Page() http.Handler
}

// List is a WaitingList or a WatermarkList.
type List interface {
	Stats() waitlist.Stats
	Shutdown(context.Context) error
	Done() <-chan struct{}
}

// ClientConn is the leader's side of a client's connection.
type ClientConn struct {
	// Session ends the client's parked writes when its connection ends.
	Session waitlist.Session
	conn    net.Conn
	out     *wire.Outbox[wire.Reply]
}

// Reply never blocks, since callbacks call it. A client whose queue is full is disconnected.
func (c *ClientConn) Reply(a wire.Reply) {
	if len(c.out.Put(a)) > 0 {
		c.conn.Close()
	}
}

func (n *Node) serveClient(c net.Conn, in *wire.FrameReader) {
	client := &ClientConn{conn: c, out: wire.NewOutbox(wire.OutboxBytes, func(buf []byte, items []wire.Reply) ([]byte, int) {
		taken := min(len(items), wire.MaxBatch)
		return wire.AppendReplies(buf, items[:taken]), taken
	})}
	err := wire.Serve(c, in, client.out, wire.Faults{}, func(k wire.Kind, body []byte) error {
		if k != wire.KindWrite {
			return fmt.Errorf("%w: kind %d from a client", wire.ErrMalformed, k)
		}
		ops, err := wire.DecodeOps(body)
		if err == nil {
			n.leader.Submit(client, ops)
		}
		return err
	})
	client.Session.End(err)
}
