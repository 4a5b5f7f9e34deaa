package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

const timeout, maxInFlight = time.Second, 1024
const maxValue = 32 << 10 // keeps a message within bufio.Scanner's limit of 64 KiB

var errNotLeader, errTooLarge = errors.New("not the leader"), errors.New("value is over 32 KiB")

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

// A node is one replica of a register. While it leads, it also takes reads and writes.
type node struct {
	self    waitlist.PeerID
	peers   *waitlist.Roster[string]
	quorum  waitlist.Quorum
	list    *waitlist.WaitingList[uint64]
	queues  map[string]chan message // to send, by peer
	lastID  atomic.Uint64
	leading atomic.Pointer[leadership]

	mu   sync.Mutex // guards the replica
	term uint64
	row  row
}

func newNode(self string, others []string, clock waitlist.Clock) *node {
	n := &node{peers: waitlist.NewRoster(self), queues: map[string]chan message{}}
	n.self, n.quorum = n.peers.ID(self), waitlist.Majority(append(n.peers.IDs(others...), n.peers.ID(self))...)
	n.list = waitlist.New[uint64](waitlist.Options{Timeout: timeout, Capacity: maxInFlight, PeerName: n.peers.Label, Clock: clock})
	for _, peer := range others {
		n.queues[peer] = make(chan message, maxInFlight)
	}
	n.leading.Store(new(leadership))
	n.leading.Load().End(errNotLeader)
	return n
}

// Lead starts a term, from 1 up, that an election has given to this node alone.
func (n *node) Lead(term uint64) { n.leading.Swap(&leadership{term: term}).End(errNotLeader) }

// Write calls reply exactly once, and reply must not block. After an error the value may or may not be stored.
func (n *node) Write(value string, reply func(error)) {
	if l := n.leading.Load(); len(value) > maxValue {
		reply(errTooLarge)
	} else {
		n.request(l, row{l.term, n.lastID.Add(1), []byte(value)}, func(_ row, err error) { reply(err) })
	}
}

// Read is like Write. It writes back a majority's newest row, so that no later read finds an older one.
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
		for _, theirs := range waitlist.Responses[row](out.Tally, n.peers) {
			if theirs.newer(r) {
				r = theirs
			}
		}
		reply(r, out.Err)
	}, waitlist.Message(m), waitlist.InSession(&l.Session))
	if err != nil {
		reply(row{}, err) // rejected, so the callback will not run
		return
	}
	for _, queue := range n.queues {
		select {
		case queue <- m:
		default: // the peer is away or far behind
		}
	}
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

// Serve responds to another node's messages until conn breaks.
func (n *node) Serve(conn net.Conn) {
	out := json.NewEncoder(conn) // if a write fails, so does the next read
	readMessages(conn, func(m message) { _ = out.Encode(n.store(m)) })
}

// Replicate sends to a peer until conn breaks. Then dial, and call it again.
func (n *node) Replicate(peer string, conn net.Conn) {
	id, queue, out, broken := n.peers.ID(peer), n.queues[peer], json.NewEncoder(conn), make(chan struct{})
	go func() {
		defer close(broken)
		readMessages(conn, func(m message) { n.receive(id, m) })
	}()
	for len(queue) > 0 {
		<-queue // Outstanding has what still matters, and what the last connection lost
	}
	for _, m := range n.list.Outstanding(id) {
		_ = out.Encode(m)
	}
	for {
		select {
		case m := <-queue:
			_ = out.Encode(m)
		case <-broken:
			return
		}
	}
}

// readMessages closes conn at its end, or at a line that is too long or no message.
func readMessages(conn net.Conn, handle func(message)) {
	defer conn.Close()
	for in := bufio.NewScanner(conn); in.Scan(); {
		var m message
		if json.Unmarshal(in.Bytes(), &m) != nil {
			return
		}
		handle(m)
	}
}

// Shutdown lets writes finish until ctx ends. It rejects new requests, which includes the second half of a read.
func (n *node) Shutdown(ctx context.Context) error {
	defer func() { <-n.list.Done() }() // every client has its reply
	return n.list.Shutdown(ctx)
}
