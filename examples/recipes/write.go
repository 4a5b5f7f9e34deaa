package recipes

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// node replicates writes over connections. A write succeeds only when a quorum has stored it. Each connection carries
// the writes in the order in which they were added, and a broken connection fails none of them.
//
// Peers must tolerate duplicates, because the next connection repeats what they have not responded to. They must also
// tolerate gaps: a write that has ended is not sent on a later connection.
type node struct {
	writes *waitlist.WaitingList[uint64] // set its Capacity and MaxBacklog, which bound the memory
	quorum waitlist.Quorum
	lastID atomic.Uint64 // start at a random value, so that a restart reuses no id
	log    *slog.Logger
}

type message struct {
	id  uint64
	row row
}

type response struct {
	id  uint64 // of the message
	err error  // never a context error, which the client would take for its own
}

// conn ends with the context that it was dialed with, as a gRPC stream does. It needs a keepalive, so that it breaks
// when its peer is dead.
type conn interface {
	Send([]message) error
	Recv() (response, error)
}

var errConflict = errors.New("version conflict")

// write calls reply exactly once. reply must not block.
func (n *node) write(r row, reply func(error)) {
	m := message{n.lastID.Add(1), r}
	err := n.writes.Add(m.id, n.quorum, func(out waitlist.Outcome[uint64]) { reply(out.Reason()) }, waitlist.Message(m))
	if err != nil {
		reply(err) // rejected, so the callback will not run
	}
}

// connect keeps a connection to peer until ctx ends or the list has shut down. Run it for each member of the quorum.
func (n *node) connect(ctx context.Context, peer waitlist.PeerID, dial func(context.Context) (conn, error)) {
	for {
		err := n.exchange(ctx, peer, dial)
		if err == nil {
			return
		}
		n.log.Info("connection ended", "peer", peer, "err", err)
		select {
		case <-time.After(100 * time.Millisecond):
		case <-n.writes.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}

// exchange serves one connection. It returns nil if the list has shut down.
func (n *node) exchange(ctx context.Context, peer waitlist.PeerID, dial func(context.Context) (conn, error)) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c, err := dial(ctx)
	if err != nil {
		return err
	}
	reader.Go(func() { cancel(n.receive(peer, c)) })
	for batch := range waitlist.Outbox[message](ctx, n.writes, peer) {
		if err := c.Send(batch); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// receive counts responses until the connection breaks. With the two classes, a client gets a conflict only if
// conflicts alone defeat the quorum, and otherwise an outage, which it may retry.
func (n *node) receive(peer waitlist.PeerID, c conn) error {
	const outage, conflict waitlist.Class = 0, 1
	for {
		switch r, err := c.Recv(); {
		case err != nil:
			return err
		case r.err == nil:
			n.writes.Ack(r.id, peer)
		case errors.Is(r.err, errConflict):
			n.writes.NackAs(r.id, peer, r.err, conflict)
		default:
			n.writes.NackAs(r.id, peer, r.err, outage)
		}
	}
}
