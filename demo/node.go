package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A leader answers clients once enough peers hold their writes. It is what the
// demo is about: coordinator.go leads with a WaitingList, loglead.go with a
// WatermarkList.
type leader interface {
	// submit takes over a batch of a client's writes. Each of them is answered
	// exactly once, on any goroutine.
	submit(from *clientConn, ops []op)
	// feed returns the source of the frames for a peer.
	feed(peer waitlist.PeerID) feed
	// linked is called for every new connection to a peer, before its first frame.
	linked(peer waitlist.PeerID)
	// lost is called when an attempt to connect to a peer has failed.
	lost(peer waitlist.PeerID, reason error)
	// heard gets every frame from a peer. An error ends the connection.
	heard(peer waitlist.PeerID, k kind, body []byte) error
	// drain refuses new writes, lets the parked ones end until ctx does, and
	// gives back the rest. It returns when no answer is still to come.
	drain(ctx context.Context) error
	// lag is how many writes the leader still has for a peer that misses them.
	lag(peer waitlist.PeerID) int
	// hinted is what became of the hints for a peer.
	hinted(peer waitlist.PeerID) hintCount
	// page shows what is parked.
	page() http.Handler
	stats() waitlist.Stats
}

// A node is a listener, a store, and a link to every other node. All nodes are
// built alike; the one that has a leader leads.
type node struct {
	id     waitlist.PeerID
	token  uint64
	faults faults
	store  *store
	lead   leader // nil: a follower. Written before start.
	ln     net.Listener
	links  []*link

	ackBytes int // limits the acks queued for one leader

	ctx    context.Context // ends when the node stops
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu      sync.Mutex
	stopped bool
	conns   map[net.Conn]struct{}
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

// start accepts connections and links the node to the others. It asks addr, each
// time it dials, where they are.
func (n *node) start(others []waitlist.PeerID, addr func(waitlist.PeerID) string) {
	n.tasks.Go(n.accept)
	for _, id := range others {
		l := &link{n: n, peer: id, addr: addr, up: make(chan struct{})}
		n.links = append(n.links, l)
		n.tasks.Go(l.run)
	}
}

// stop closes the listener and every connection, as a crash would, and waits
// for nothing. The store stays.
func (n *node) stop() {
	n.cancel()
	n.ln.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stopped = true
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
	if n.stopped {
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
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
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

// verdict is a follower's word on a correlation id or a log index.
type verdict struct {
	kind kind
	id   uint64
}

// frameVerdicts sends as one batch what may go together. Of log indexes only
// the highest is worth sending, as it speaks for those below.
func frameVerdicts(buf []byte, items []verdict, most int) ([]byte, int) {
	k := items[0].kind
	var ids []uint64
	n := 0
	for ; n < len(items) && items[n].kind == k; n++ {
		if k == kindAppended {
			ids = append(ids[:0], items[n].id)
		} else if ids = append(ids, items[n].id); len(ids) == most {
			n++
			break
		}
	}
	return appendIDs(buf, k, ids...), n
}

// follow stores what a leader sends, and tells it so.
func (n *node) follow(c net.Conn, in *frameReader) error {
	out := newOutbox(n.ackBytes, func(buf []byte, items []verdict) ([]byte, int) {
		return frameVerdicts(buf, items, n.faults.batch())
	})
	return converse(c, in, out, n.faults, func(k kind, body []byte) error {
		verdicts, err := n.obey(k, body)
		if err == nil && len(out.put(verdicts...)) > 0 {
			err = errQueueFull // the leader does not read; it will dial again
		}
		return err
	})
}

// obey does what a frame of a leader says.
func (n *node) obey(k kind, body []byte) ([]verdict, error) {
	switch k {
	case kindStore, kindHint:
		ops, err := decodeOps(body)
		if err != nil {
			return nil, err
		}
		verdicts := make([]verdict, len(ops))
		for i, o := range ops {
			switch {
			case n.store.put(o) != nil:
				verdicts[i] = verdict{kindRefused, o.id}
			case k == kindHint:
				verdicts[i] = verdict{kindHinted, o.id}
			default:
				verdicts[i] = verdict{kindStored, o.id}
			}
		}
		return verdicts, nil
	case kindAppend:
		ops, err := decodeOps(body)
		if err != nil {
			return nil, err
		}
		return []verdict{{kindAppended, n.store.extend(ops)}}, nil
	case kindSkip:
		ids, err := decodeIDs(body)
		if err != nil || len(ids) != 1 {
			return nil, errMalformed
		}
		return []verdict{{kindAppended, n.store.skip(ids[0])}}, nil
	}
	return nil, fmt.Errorf("%w: kind %d from a leader", errMalformed, k)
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
