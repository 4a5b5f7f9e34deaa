package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

// clusterName must differ between clusters whose nodes can reach each other.
const clusterName = "register"

const (
	timeout     = time.Second
	maxRequests = 1024     // bounds memory, and the wait of the last request in a burst
	maxValue    = 32 << 10 // keeps a message within bufio.Scanner's limit of 64 KiB
)

var linkOptions = pipeline.Options{Deadline: timeout}

var (
	errTooLarge  = errors.New("value is over 32 KiB")
	errNotLeader = errors.New("not the leader") // rejects a request, so nothing was sent
	errDeposed   = errors.New("lost leadership while the request was in flight; a write may or may not be stored")
	errWrongPeer = errors.New("the address leads to the wrong node")
)

// A row is one version of the register.
type row struct {
	Term, Seq uint64
	Value     []byte
}

func (r row) newer(o row) bool { return r.Term > o.Term || r.Term == o.Term && r.Seq > o.Seq }

// A message asks a replica to store Row. The response has the same ID, and the replica's own term and row.
type message struct {
	ID, Term uint64
	Row      row
	Rejected bool // the replica knows of a later term
}

// A leadership holds the requests of one term, and rejects new ones once it has ended.
type leadership struct {
	waitlist.Session
	term uint64
}

// A node is one replica of a register. While it leads, it also takes reads and writes. They are linearizable, and none
// times out while the leader can reach a majority that keeps up. simulation_test.go checks both. If the majority cannot
// keep up, it is kept busy with requests that still have time, and the others are rejected. overload_test.go checks that.
type node struct {
	name    string
	self    waitlist.PeerID
	peers   *waitlist.Roster[string]
	quorum  waitlist.Quorum
	list    *waitlist.WaitingList[uint64]
	links   *pipeline.Peers[message]
	lastID  atomic.Uint64
	leading atomic.Pointer[leadership]

	mu   sync.Mutex // guards the replica
	term uint64
	row  row
}

func newNode(self string, others []string, clock waitlist.Clock) *node {
	n := &node{name: self, peers: waitlist.NewRoster(self)}
	n.self, n.quorum = n.peers.ID(self), waitlist.Majority(append(n.peers.IDs(others...), n.peers.ID(self))...)
	n.list = waitlist.New[uint64](waitlist.Options{
		Name: self, Timeout: timeout, Capacity: maxRequests, PeerName: n.peers.Label, Clock: clock,
	})
	n.links = pipeline.NewPeers[message](n.list, linkOptions)
	n.leading.Store(new(leadership))
	n.leading.Load().End(errNotLeader)
	return n
}

// Lead starts a term, from 1 up, that an election has given to this node alone.
func (n *node) Lead(term uint64) { n.leading.Swap(&leadership{term: term}).End(errNotLeader) }

// Write calls reply exactly once, and reply must not block. After errTooLarge, or an error that matches
// waitlist.ErrNotParked, nothing was sent. After any other error the value may or may not be stored. An error that
// matches waitlist.ErrFull means overload: retry after a delay.
func (n *node) Write(value string, reply func(error)) {
	if l := n.leading.Load(); len(value) > maxValue {
		reply(errTooLarge)
	} else {
		n.request(l, row{l.term, n.lastID.Add(1), []byte(value)}, func(_ row, err error) { reply(err) })
	}
}

// Read calls reply as Write does. It asks a majority for its newest row, and then writes that back, so that no later read
// finds an older one. Either request can be rejected, so waitlist.ErrNotParked does not mean that nothing was sent. A read
// is safe to retry after any error. Under heavy overload, most of the work on reads is wasted by rejections of the second.
func (n *node) Read(reply func(string, error)) {
	n.request(n.leading.Load(), row{}, func(newest row, err error) {
		if err != nil {
			reply("", err)
		} else {
			n.request(n.leading.Load(), newest, func(_ row, err error) { reply(string(newest.Value), err) })
		}
	})
}

// request sends r to all replicas, and replies with the newest row that a majority then has.
func (n *node) request(l *leadership, r row, reply func(newest row, err error)) {
	m := message{ID: n.lastID.Add(1), Term: l.term, Row: r}
	err := n.list.Add(m.ID, n.quorum, func(out waitlist.Outcome[uint64]) {
		if out.End == waitlist.EndSession {
			out.Err = errDeposed
		}
		for _, theirs := range waitlist.Responses[row](out.Tally, n.peers) {
			if theirs.newer(r) {
				r = theirs
			}
		}
		reply(r, out.Err)
	}, waitlist.SizedMessage(m, len(r.Value)), waitlist.InSession(&l.Session))
	if err != nil {
		reply(row{}, err) // rejected, so the callback will not run
		return
	}
	// The links send m to the others. This replica is in memory, so it cannot block or fail, and is
	// stored inline. Start a replica on a disk with pipeline.Local, so that the limits cover it too.
	n.receive(n.self, n.store(m))
}

// receive counts a response. The list ignores one that is late or a duplicate.
func (n *node) receive(from waitlist.PeerID, m message) {
	if n.observe(m.Term); !m.Rejected {
		n.list.AckWith(m.ID, from, m.Row)
	}
}

// observe steps down if there is a later term.
func (n *node) observe(term uint64) {
	if l := n.leading.Load(); term > l.term {
		l.End(errNotLeader)
	}
}

// store is the replica's part. It is idempotent, since a message may arrive twice.
func (n *node) store(m message) message {
	n.observe(m.Term)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.term = max(n.term, m.Term); m.Term == n.term && m.Row.newer(n.row) {
		n.row = m.Row
	}
	return message{ID: m.ID, Term: n.term, Row: n.row, Rejected: m.Term < n.term}
}

// Serve greets another node, responds to its messages until conn breaks, and closes conn.
func (n *node) Serve(conn net.Conn) {
	defer conn.Close()
	if _, err := fmt.Fprintln(conn, greeting(n.name)); err == nil {
		n.respond(conn)
	}
}

func (n *node) respond(conn net.Conn) {
	for in, out := newLineScanner(conn), json.NewEncoder(conn); ; {
		if m, err := readMessage(in); err != nil || out.Encode(n.store(m)) != nil {
			return
		}
	}
}

// Connect keeps a connection to a peer until Shutdown, and sends it the requests. Connect does not
// block. Call it again if the peer has moved. A dial fails unless it leads to the node of that
// name.
//
// A peer that comes back is dialed within about a second, and a connection that stalls is replaced
// after 10 seconds. Until then, that peer counts as unreachable.
func (n *node) Connect(peer string, dial func(context.Context) (net.Conn, error)) {
	n.links.Start(n.peers.ID(peer), n.link(peer, dial))
}

// Replicate is Connect for a caller that manages the goroutine itself. It returns when ctx ends, or
// when the node has shut down and the peer has caught up or timed out. Shutdown does not wait for it.
func (n *node) Replicate(ctx context.Context, peer string, dial func(context.Context) (net.Conn, error)) error {
	return pipeline.Run(ctx, n.list, n.peers.ID(peer), n.link(peer, dial), linkOptions)
}

// link returns a dial function whose connections carry one message in each line of JSON.
func (n *node) link(peer string, dial func(context.Context) (net.Conn, error)) func(context.Context) (pipeline.Conn[message], error) {
	id := n.peers.ID(peer)
	return func(ctx context.Context) (pipeline.Conn[message], error) {
		conn, err := dial(ctx)
		if err != nil {
			return pipeline.Conn[message]{}, err
		}
		in, out := newLineScanner(conn), bufio.NewWriter(conn)
		if err := checkGreeting(ctx, conn, in, greeting(peer)); err != nil {
			conn.Close()
			return pipeline.Conn[message]{}, err
		}
		encoder := json.NewEncoder(out)
		send := func(batch []message) error {
			for _, m := range batch {
				_ = encoder.Encode(m) // Flush returns the first error
			}
			return out.Flush()
		}
		recv := func() (answered int, err error) {
			m, err := readMessage(in)
			if err != nil {
				return 0, err
			}
			n.receive(id, m)
			return 1, nil
		}
		return pipeline.Conn[message]{Send: send, Recv: recv, Close: conn.Close}, nil
	}
}

// greeting returns the first line that the node of that name sends on a connection.
func greeting(name string) string { return clusterName + "/" + name }

// checkGreeting reads the first line of a connection. The list counts a response for the peer that
// was dialed, so without this check, a node that two addresses lead to would count twice.
func checkGreeting(ctx context.Context, conn net.Conn, in *bufio.Scanner, want string) error {
	stop := context.AfterFunc(ctx, func() { conn.Close() }) // a read ignores ctx
	defer stop()
	if !in.Scan() {
		return fmt.Errorf("no greeting: %w", cmp.Or(context.Cause(ctx), in.Err(), io.EOF))
	}
	if in.Text() != want {
		return fmt.Errorf("%w: got greeting %.100q, want %q", errWrongPeer, in.Text(), want)
	}
	return nil
}

// newLineScanner returns a scanner that drops a cut line, as from a peer that died within it.
func newLineScanner(conn net.Conn) *bufio.Scanner {
	in := bufio.NewScanner(conn)
	in.Split(func(b []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(b, false) })
	return in
}

// readMessage fails at a line that is too long or no message.
func readMessage(in *bufio.Scanner) (m message, err error) {
	if !in.Scan() {
		return m, cmp.Or(in.Err(), io.EOF)
	}
	err = json.Unmarshal(in.Bytes(), &m)
	return m, err
}

// Shutdown lets writes finish until ctx ends, and lets the peers of Connect get what is still queued
// for them. It rejects new requests, so a read that has not begun its write-back fails with
// waitlist.ErrClosed.
func (n *node) Shutdown(ctx context.Context) error {
	defer func() { <-n.list.Done() }() // every client has its reply
	return n.links.Shutdown(ctx)
}
