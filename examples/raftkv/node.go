//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// config is what a node has to be told. The listeners become the node's.
type config struct {
	id           uint64
	dir          string            // of the log
	peers        map[uint64]string // raft addresses of all nodes
	clients      map[uint64]string // HTTP addresses of all nodes
	peerListener net.Listener
	httpListener net.Listener
	timeout      time.Duration         // the latest answer to a request
	delay        time.Duration         // see transport
	elected      func(id, term uint64) // called by the node that has won an election; must not block
	failed       func(error)           // called by the node when it cannot go on; must not block
}

// node is one replica. Requests come in on HTTP's goroutines (server.go), park in one of
// the lists, and hand their work to one goroutine, the loop (loop.go), which owns raft
// and the log.
type node struct {
	config

	// What is parked, all of it in the session of the current term.
	writes  *waitlist.WaitingList[requestID] // by request: until the command is applied here
	reads   *waitlist.WaitingList[requestID] // by request: until the leader has named the read index
	applied *waitlist.WatermarkList[uint64]  // by read index: until this node has applied it
	term    atomic.Pointer[term]

	store   store
	server  *http.Server
	peersIO *transport

	tasks chan func()     // for the loop
	ctx   context.Context // ends with the node; its cause says why
	end   context.CancelCauseFunc
	loop  sync.WaitGroup

	// Owned by the loop.
	raft    *raft.RawNode
	wal     *wal
	storage *raft.MemoryStorage
	hard    *raftpb.HardState
}

// term is a time in which a node knows one leader, or none. What is parked in it ends
// with it.
type term struct {
	waitlist.Session
	number uint64
	leader uint64 // raft.None: nobody is known to lead
}

const (
	tick          = 20 * time.Millisecond
	electionTicks = 15
	maxBatch      = 256
	maxParked     = 10_000
)

var (
	errKilled  = errors.New("killed")
	errStopped = errors.New("the node has been stopped")
)

// startNode starts a replica from what its log holds. It answers requests at once, but
// until it knows a leader the answer is that there is none.
func startNode(cfg config) (*node, error) {
	n := &node{
		config:  cfg,
		writes:  waitlist.New[requestID](waitlist.Options{Timeout: cfg.timeout, Capacity: maxParked}),
		reads:   waitlist.New[requestID](waitlist.Options{Timeout: cfg.timeout, Capacity: maxParked}),
		applied: waitlist.NewWatermarkList(uint64(firstIndex-1), waitlist.Options{Timeout: cfg.timeout}),
		store:   store{values: make(map[string][]byte)},
		tasks:   make(chan func(), maxBatch),
	}
	n.ctx, n.end = context.WithCancelCause(context.Background())
	if err := n.open(); err != nil {
		cfg.peerListener.Close()
		cfg.httpListener.Close()
		return nil, fmt.Errorf("node %d: %w", cfg.id, err)
	}
	n.term.Store(&term{number: n.hard.GetTerm()})
	n.peersIO = newTransport(cfg.id, cfg.peerListener, cfg.peers, cfg.delay, n.receive, n.reportUnreachable)
	n.server = n.newServer()
	go n.server.Serve(cfg.httpListener)
	n.loop.Go(n.run)
	return n, nil
}

func (n *node) open() (err error) {
	n.wal, n.storage, n.hard, err = loadLog(n.dir, slices.Sorted(maps.Keys(n.peers)))
	if err != nil {
		return err
	}
	if err := checkCommands(n.storage); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", n.wal.f.Name(), err), n.wal.close())
	}
	n.raft, err = raft.NewRawNode(&raft.Config{
		ID:                        n.id,
		ElectionTick:              electionTicks,
		HeartbeatTick:             2,
		Storage:                   n.storage,
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  16 << 20,
		MaxUncommittedEntriesSize: 64 << 20,
		MaxInflightMsgs:           256,
		// A leader that is cut off has to notice, for the sake of those who wait.
		CheckQuorum: true,
		PreVote:     true,
		// Forwarding would leave the client of a follower with nobody who knows
		// what became of its command when the leader changes. It is redirected instead.
		DisableProposalForwarding: true,
		Logger:                    &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	if err != nil {
		n.wal.close()
	}
	return err
}

// do hands f to the loop, which may use raft. An error says that f will not run.
func (n *node) do(ctx context.Context, f func()) error {
	select {
	case n.tasks <- f:
		return nil
	case <-n.ctx.Done():
		return context.Cause(n.ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// receive is called by the transport. It blocks while the loop is busy.
func (n *node) receive(m *raftpb.Message) {
	// An error of Step is about a message that raft has no use for, from a peer that is late.
	_ = n.do(n.ctx, func() { _ = n.raft.Step(m) })
}

// reportUnreachable is called by the transport, also from the loop, and so never blocks.
func (n *node) reportUnreachable(peer uint64) {
	select {
	case n.tasks <- func() { n.raft.ReportUnreachable(peer) }:
	default: // the next message that gets lost says it again
	}
}

func (n *node) stats() map[string]waitlist.Stats {
	return map[string]waitlist.Stats{"writes": n.writes.Stats(), "reads": n.reads.Stats(), "applied": n.applied.Stats()}
}

// close stops the node in good order: what is parked may still end well, as long as ctx
// allows.
func (n *node) close(ctx context.Context) error {
	err := n.server.Shutdown(ctx) // waits for the requests
	n.server.Close()
	n.end(errStopped)
	n.loop.Wait()
	return errors.Join(err, n.wal.close())
}

// kill stops the node as losing power would: no connection is wound up, nothing is
// answered, and what was not synced may be gone. It returns how many bytes of the log
// were lost.
func (n *node) kill() (lost int64, err error) {
	n.server.Close()
	n.end(errKilled)
	n.loop.Wait()
	return n.wal.crash()
}
