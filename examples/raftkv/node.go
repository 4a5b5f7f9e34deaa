//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/raftkv/internal/httpapi"
	"github.com/waitlist-go/waitlist/examples/raftkv/internal/kv"
	"github.com/waitlist-go/waitlist/examples/raftkv/internal/replica"
	"github.com/waitlist-go/waitlist/examples/raftkv/internal/wal"
)

const (
	maxParked       = 10_000
	resendReadIndex = replica.ElectionTicks * replica.Tick
)

var errTermOver = errors.New("the leader has changed")

// A node serves reads and writes on top of Raft. HTTP handlers park in Put and Get, and the Raft loop releases them
// through Apply, ReadIndexReady and Observe.
type node struct {
	config
	*replica.Replica
	store  kv.Store
	server *http.Server
	loop   sync.WaitGroup

	writes  *waitlist.WaitingList[kv.RequestID] // until this node has applied the command
	reads   *waitlist.WaitingList[kv.RequestID] // until the leader has returned a read index
	applied *waitlist.WatermarkList[uint64]     // until this node has applied that index
	term    atomic.Pointer[term]
}

// A term is the session of all requests made under one Raft term and leader.
type term struct {
	waitlist.Session
	number uint64
	leader uint64 // raft.None if unknown
}

func newNode(cfg config, r *replica.Replica) *node {
	n := &node{
		config: cfg, Replica: r,
		writes:  waitlist.New[kv.RequestID](waitlist.Options{Timeout: cfg.timeout, Capacity: maxParked}),
		reads:   waitlist.New[kv.RequestID](waitlist.Options{Timeout: cfg.timeout, Capacity: maxParked}),
		applied: waitlist.NewWatermarkList(uint64(wal.FirstIndex-1), waitlist.Options{Timeout: cfg.timeout}),
	}
	n.term.Store(new(term))
	return n
}

// Put sets a key and returns the write's log index.
func (n *node) Put(ctx context.Context, key string, value []byte) (index uint64, err error) {
	t := n.term.Load()
	if t.leader != n.id {
		return 0, fmt.Errorf("%w: this node does not lead", httpapi.ErrNotExecuted)
	}
	c := kv.Command{ID: kv.NewRequestID(), Key: key, Value: value}
	propose := func() {
		if !n.writes.Has(c.ID) { // the request ended while it was queued
			return
		}
		if err := n.Raft.Propose(c.Encode()); err != nil {
			n.writes.Fail(c.ID, err)
		}
	}
	send := func() error {
		// The entry's timeout does not interrupt send, which blocks while the loop's queue is full.
		ctx, cancel := context.WithTimeout(ctx, n.timeout)
		defer cancel()
		return n.Do(ctx, propose)
	}
	// Wait parks before it sends, so Apply finds the entry however soon the command commits.
	out, err := n.writes.Wait(ctx, c.ID, waitlist.External(), send, waitlist.InSession(&t.Session), waitlist.Timeout(n.timeout), waitlist.Note(key))
	switch out.End {
	case waitlist.EndCompleted:
		return out.Value.(uint64), nil
	case 0, waitlist.EndSendFailed, waitlist.EndFailed: // rejected by the list, the loop or Raft
		return 0, fmt.Errorf("%w: %w", httpapi.ErrNotExecuted, err)
	}
	return 0, fmt.Errorf("%w: %w", httpapi.ErrUnknown, err)
}

// Get is a linearizable read on any node. An absent key is a result, not an error.
func (n *node) Get(ctx context.Context, key string) (value []byte, ok bool, err error) {
	t := n.term.Load()
	if t.leader == raft.None {
		return nil, false, fmt.Errorf("%w: no leader is known", httpapi.ErrNotExecuted)
	}
	ctx, cancel := context.WithTimeout(ctx, n.timeout)
	defer cancel()
	id := kv.NewRequestID()
	readIndex := func() { n.Raft.ReadIndex(id[:]) }
	resend := func(waitlist.Tally) time.Duration { // Raft may drop the request, and any response will do
		n.TryDo(readIndex) // a reminder must not block
		return resendReadIndex
	}
	out, err := n.reads.Wait(ctx, id, waitlist.External(), func() error { return n.Do(ctx, readIndex) },
		waitlist.InSession(&t.Session), waitlist.Remind(resendReadIndex, resend))
	if err == nil {
		_, err = n.applied.Wait(ctx, out.Value.(uint64), waitlist.InSession(&t.Session))
	}
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", httpapi.ErrNotExecuted, err)
	}
	value, ok = n.store.Get(key)
	return value, ok, nil
}

// Apply applies a committed entry, and releases the write and the reads that wait for it.
func (n *node) Apply(index uint64, data []byte) error {
	if len(data) > 0 { // a leader's first entry is empty
		c, err := kv.DecodeCommand(data)
		if err != nil {
			return err
		}
		n.store.Apply(c)
		n.writes.Complete(c.ID, index) // does nothing unless its client waits on this node
	}
	n.applied.Advance(index)
	return nil
}

// ReadIndexReady passes a read index to the read that asked for it.
func (n *node) ReadIndexReady(s raft.ReadState) {
	if len(s.RequestCtx) == len(kv.RequestID{}) {
		n.reads.Complete(kv.RequestID(s.RequestCtx), s.Index)
	}
}

// Observe fails all waiting requests if the term or the leader has changed, since they might never complete.
func (n *node) Observe(number, leader uint64) {
	old := n.term.Load()
	if number == old.number && leader == old.leader {
		return
	}
	n.term.Store(&term{number: number, leader: leader}) // first, so that the replies name the new leader
	old.End(errTermOver)
}

// awaitApplied waits until this node has applied index, across any change of leader.
func (n *node) awaitApplied(ctx context.Context, index uint64, timeout time.Duration) error {
	_, err := n.applied.Wait(ctx, index, waitlist.Timeout(timeout))
	return err
}

// closeLists fails all waiting requests with cause, and rejects new ones.
func (n *node) closeLists(cause error) {
	n.term.Load().End(cause)
	n.writes.Close()
	n.reads.Close()
	n.applied.Close()
}

func (n *node) stats() map[string]waitlist.Stats {
	return map[string]waitlist.Stats{"writes": n.writes.Stats(), "reads": n.reads.Stats(), "applied": n.applied.Stats()}
}
