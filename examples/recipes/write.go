package recipes

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// node replicates writes over connections. A write succeeds only when a quorum has stored it. Each connection carries
// the writes in the order in which they were added, and one that breaks or stalls fails none of them before its deadline.
//
// Peers must tolerate duplicates, because the next connection repeats what they have not responded to. They must
// compare versions, because what is left of an old connection can arrive after that. They must also tolerate gaps: a
// write that has ended is not sent on a later connection.
//
// If the peers that the quorum needs cannot keep up, they are kept busy with writes that still have time. The others are
// rejected with an error that matches waitlist.ErrFull, and may be retried after a delay. That takes the options of newNode.
//
// To stop, shut down writes, and wait for each connect to return. Every peer that is connected then has the last writes.
type node struct {
	writes *waitlist.WaitingList[uint64] // keep MaxBatchBytes below the transport's limit
	quorum waitlist.Quorum
	lastID atomic.Uint64 // starts at a random value, so that a restart reuses no id
	opts   pipeline.Options
}

// newNode returns a node whose writes time out after timeout. peerRate is how many writes a second the slowest needed
// peer can answer, divided by the number of nodes that write to it.
//
// Check that the resulting MaxInFlight is below what a peer will queue, and several times the number of writes that you
// make during one round trip to the farthest peer. Add a Name and a PeerName to the list's options, for errors and logs.
func newNode(quorum waitlist.Quorum, timeout time.Duration, peerRate int) *node {
	perTimeout := max(10, int(float64(peerRate)*timeout.Seconds()))
	n := &node{
		writes: waitlist.New[uint64](waitlist.Options{Timeout: timeout, Capacity: 2 * perTimeout}), // bounds memory in an outage
		quorum: quorum,
		opts:   pipeline.Options{MaxInFlight: perTimeout / 10, MaxQueueTime: timeout / 10},
	}
	n.lastID.Store(rand.Uint64() / 2)
	return n
}

type message struct {
	id  uint64
	row row
}

type response struct {
	id  uint64 // of the message
	err error  // never a context error, which the client would take for its own
}

// conn is your transport, such as that of dialGRPC. The peer responds exactly once to each message. A frame without
// responses is a heartbeat, which the peer should send from the loop that serves the connection.
type conn interface {
	Send([]message) error
	Recv() ([]response, error)
	Close() error // makes Send and Recv return
}

var (
	errConflict = errors.New("version conflict")
	errStarting = errors.New("replica is starting")
)

// write calls reply exactly once. reply must not block.
func (n *node) write(r row, reply func(error)) {
	m := message{n.lastID.Add(1), r}
	done := func(out waitlist.Outcome[uint64]) { reply(out.Reason()) }
	if err := n.writes.Add(m.id, n.quorum, done, waitlist.SizedMessage(m, r.size())); err != nil {
		reply(err) // rejected, so the callback will not run
	}
}

// connect keeps a connection to peer until ctx ends or the list has shut down. Run it for each member of the quorum.
// dial must return when its context ends.
func (n *node) connect(ctx context.Context, peer waitlist.PeerID, dial func(context.Context) (conn, error)) error {
	return pipeline.Run(ctx, n.writes, peer, func(ctx context.Context) (pipeline.Conn[message], error) {
		c, err := dial(ctx)
		if err != nil {
			return pipeline.Conn[message]{}, err
		}
		return pipeline.Conn[message]{Send: c.Send, Recv: func() (int, error) { return n.receive(peer, c) }, Close: c.Close}, nil
	}, n.opts)
}

// receive counts the responses of one frame. With the two classes, a client gets a conflict only if conflicts alone
// defeat the quorum, and otherwise an outage, which it may retry.
func (n *node) receive(peer waitlist.PeerID, c conn) (answered int, err error) {
	const outage, conflict waitlist.Class = 0, 1
	responses, err := c.Recv()
	for _, r := range responses {
		switch {
		case r.err == nil:
			n.writes.Ack(r.id, peer)
		case errors.Is(r.err, errStarting):
			return 0, r.err // a nack would be final, while the next connection sends the write again
		case errors.Is(r.err, errConflict):
			n.writes.NackAs(r.id, peer, r.err, conflict)
		default:
			n.writes.NackAs(r.id, peer, r.err, outage)
		}
	}
	return len(responses), err
}
