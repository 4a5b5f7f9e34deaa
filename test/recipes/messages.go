package recipes

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

type row struct {
	key, value string
	version    uint64 // a replica keeps the highest; 0 if it has no such key
}

type message struct {
	id  uint64 // echoed in the response; 0 if none is wanted
	op  string
	row row
}

// node is what most recipes share: a transport on which responses arrive separately from requests.
type node struct {
	list     *waitlist.WaitingList[uint64] // keyed by lastID
	once     *waitlist.WaitingList[uint64] // keyed by the clients' request ids; peers never respond to it
	peers    *waitlist.Roster[string]      // its Label is the PeerName of list; forget no peer that a request names
	quorum   waitlist.Quorum
	lastID   atomic.Uint64                  // start at a random value, so that a restart reuses no id
	transmit func(waitlist.PeerID, message) // may block until its write deadline
	tasks    sync.WaitGroup                 // on shutdown, wait for each list's Done and then for these
}

// send never blocks, so callbacks may call it. With a send queue that never blocks, it needs no goroutine.
func (n *node) send(m message, peers ...waitlist.PeerID) {
	for _, peer := range peers {
		n.tasks.Go(func() { n.transmit(peer, m) })
	}
}

// write calls reply exactly once. reply must not block.
func write(n *node, r row, reply func(error)) {
	m := message{n.lastID.Add(1), "put", r}
	err := n.list.Add(m.id, n.quorum, func(out waitlist.Outcome[uint64]) { reply(out.Reason()) }, waitlist.Message(m))
	if err != nil {
		reply(err) // rejected, so the callback will not run
		return
	}
	n.send(m, n.quorum.Members()...)
}

// reconnected runs on the new connection's goroutine, once transmit uses that connection.
func reconnected(n *node, peer waitlist.PeerID) {
	for _, m := range n.list.Outstanding(peer) {
		n.transmit(peer, m.(message))
	}
}

var errConflict = errors.New("version conflict")

// receive is called by a connection's reader for each response. The classes let Outcome.Reason pick the client's error.
// Do not nack with a context error, or convert it first: it would look like the client's own. A missing key is a value,
// not an error.
func receive(n *node, from waitlist.PeerID, m message, err error) {
	const outage, conflict waitlist.Class = 0, 1
	switch {
	case err == nil:
		n.list.AckWith(m.id, from, m.row)
	case errors.Is(err, errConflict):
		n.list.NackAs(m.id, from, err, conflict)
	default:
		n.list.NackAs(m.id, from, err, outage)
	}
}

// request is a blocking call. Wait cannot interrupt the function that sends, so a network write there needs its own
// deadline.
func request(ctx context.Context, n *node, op string, r row, opts ...waitlist.AddOption) (waitlist.Outcome[uint64], error) {
	id := n.lastID.Add(1)
	out, _ := n.list.Wait(ctx, id, n.quorum, func() error {
		n.send(message{id, op, r}, n.quorum.Members()...)
		return nil
	}, opts...)
	return out, out.Reason()
}

type hint struct {
	peer waitlist.PeerID
	row  row
}

// hintQueue is bounded, because Capacity covers neither a callback that blocks nor the goroutines that it starts. Use
// the same queue in fanout's Settled.
type hintQueue struct {
	pending chan hint     // buffered; a fixed number of workers store what they receive
	dropped atomic.Uint64 // alert on this: those replicas need a repair
}

// offer never blocks, so a stalled disk holds up no callback.
func (q *hintQueue) offer(h hint) {
	select {
	case q.pending <- h:
	default:
		q.dropped.Add(1)
	}
}

// writeWithHints is hinted handoff. When the quorum is met, the last replica is usually just slower. OnSettled waits
// for it, so only replicas that have an outage or stay silent get a hint. Its duration counts from the start of the
// request: make it longer than the timeout.
func writeWithHints(ctx context.Context, n *node, r row, hints *hintQueue) error {
	_, err := request(ctx, n, "put", r, waitlist.OnSettled(15*time.Second, func(t waitlist.Tally) {
		if t.End() != waitlist.EndReached {
			return // the client got an error
		}
		for peer := range t.Missing() {
			hints.offer(hint{peer, r})
		}
		for peer, reason := range t.Refused() {
			if !errors.Is(reason, errConflict) { // a replay would conflict again
				hints.offer(hint{peer, r})
			}
		}
	}))
	return err
}

// readWithRepair returns the newest row of the quorum, and its repair also sees the stragglers. A replica without the
// key responds with a zero row, because Responses skips a nil payload.
func readWithRepair(ctx context.Context, n *node, key string) (row, error) {
	newest := func(t waitlist.Tally) (best row) {
		for _, r := range waitlist.Responses[row](t, n.peers) {
			if r.version > best.version {
				best = r
			}
		}
		return best
	}
	out, err := request(ctx, n, "get", row{key: key}, waitlist.OnSettled(15*time.Second, func(t waitlist.Tally) {
		best := newest(t)
		for peer, r := range waitlist.Responses[row](t, n.peers) {
			if r.version < best.version {
				n.send(message{op: "put", row: best}, n.peers.ID(peer))
			}
		}
	}))
	if err != nil {
		return row{}, err // without a quorum, even the newest response may be stale
	}
	return newest(out.Tally), nil
}

// writeWithResend resends with backoff, so peers must tolerate duplicates. Remind runs on the sweeper, where an RPC
// would delay the reminders and timeouts of all other requests.
func writeWithResend(ctx context.Context, n *node, r row) error {
	m, backoff := message{n.lastID.Add(1), "put", r}, 50*time.Millisecond
	out, _ := n.list.Wait(ctx, m.id, n.quorum, func() error {
		n.send(m, n.quorum.Members()...)
		return nil
	}, waitlist.Remind(backoff, func(t waitlist.Tally) (again time.Duration) {
		for peer := range t.Missing() {
			n.send(m, peer)
		}
		backoff = min(2*backoff, time.Second) // an entry's reminders never overlap
		return backoff
	}))
	return out.Reason()
}

// commit is two-phase commit. The first nack or a timeout aborts. A participant that is prepared and has no decision
// must ask for it; a finished transaction without a commit record is aborted. examples/twophase includes that recovery.
func commit(ctx context.Context, n *node, r row, logCommit func(txn uint64) error) error {
	txn, participants := n.lastID.Add(1), n.quorum.Members()
	out, err := n.list.Wait(ctx, txn, waitlist.All(participants...), func() error {
		n.send(message{txn, "prepare", r}, participants...)
		return nil
	})
	if err != nil {
		if out.End != 0 { // prepare was sent
			n.send(message{id: txn, op: "abort"}, participants...)
		}
		return out.Reason()
	}
	if err := logCommit(txn); err != nil {
		return err // the record may be on disk, so only recovery can decide
	}
	n.send(message{id: txn, op: "commit"}, participants...)
	return nil
}
