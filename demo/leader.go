package main

import (
	"context"
	"fmt"
	"net"
	"net/http"

	"github.com/waitlist-go/waitlist"
)

// A leader replies to clients once a quorum holds their writes.
type leader interface {
	// submit takes a batch of writes. Each gets exactly one reply, on any goroutine.
	submit(from *clientConn, ops []op)
	// linked returns the frames to send on a new connection to a follower.
	linked(peer waitlist.PeerID) feed
	// lost is called when an attempt to connect has failed.
	lost(peer waitlist.PeerID, reason error)
	// heard handles a frame from a follower. An error ends the connection.
	heard(peer waitlist.PeerID, k kind, body []byte) error
	// repair is called periodically, to resend what a follower has not acked.
	repair(peer waitlist.PeerID)

	// For shutdown and reports.
	lag(peer waitlist.PeerID) (writes int)
	hinted(peer waitlist.PeerID) hintCount
	List() List
	page() http.Handler
}

// List is a WaitingList or a WatermarkList.
type List interface {
	Stats() waitlist.Stats
	Shutdown(context.Context) error
	Done() <-chan struct{}
}

// clientConn is the leader's side of a client's connection.
type clientConn struct {
	// session holds what is parked for this client: when the connection ends,
	// nobody is left to be answered, and the entries go with it.
	session waitlist.Session
	conn    net.Conn
	out     *outbox[answer]
}

// answer never blocks, since callbacks call it. A client that lets more answers
// wait than fit loses its connection, and with it what is parked for it.
func (c *clientConn) answer(a answer) {
	if len(c.out.put(a)) > 0 {
		c.conn.Close()
	}
}

func (n *node) serveClient(c net.Conn, in *frameReader) {
	client := &clientConn{conn: c, out: newOutbox(boxBytes, func(buf []byte, items []answer) ([]byte, int) {
		taken := min(len(items), maxBatch)
		return appendAnswers(buf, items[:taken]), taken
	})}
	err := converse(c, in, client.out, faults{}, func(k kind, body []byte) error {
		if k != kindWrite {
			return fmt.Errorf("%w: kind %d from a client", errMalformed, k)
		}
		ops, err := decodeOps(body)
		if err == nil {
			n.lead.submit(client, ops)
		}
		return err
	})
	client.session.End(err)
}
