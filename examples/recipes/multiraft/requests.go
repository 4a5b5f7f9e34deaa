package multiraft

import (
	"context"
	"encoding/binary"
	"fmt"

	"go.etcd.io/raft/v3"

	"github.com/waitlist-go/waitlist"
)

const idSize = 8 // the id that begins a command, or is the context of a ReadIndex

// proposal is a parked request that Raft has not seen yet.
type proposal struct {
	id     uint64
	submit func(*raft.RawNode, uint64) error
}

// maxProposals bounds the queue of proposals. Further writes wait for room in it.
const maxProposals = 64

// NotLeaderError rejects a write to a follower.
type NotLeaderError struct{ Leader uint64 }

func (e NotLeaderError) Error() string { return fmt.Sprint("the leader is replica ", e.Leader) }

// Write proposes a command, and returns the result that Apply has on this node.
func (s *Shard) Write(ctx context.Context, command []byte) ([]byte, error) {
	if len(command) > s.config.MaxCommand {
		return nil, fmt.Errorf("%w: %w", waitlist.ErrNotParked, waitlist.ErrTooLarge)
	}
	// Copy the command, since Write may return before Raft has it.
	data := append(make([]byte, idSize), command...)
	return s.propose(ctx, func(node *raft.RawNode, id uint64) error {
		binary.BigEndian.PutUint64(data, id)
		return node.Propose(data)
	})
}

// propose parks a request, and passes its id to submit, which returns an error if Raft refuses it.
func (s *Shard) propose(ctx context.Context, submit func(*raft.RawNode, uint64) error) ([]byte, error) {
	// A client that has merely picked the wrong replica must not count as a failure of the log.
	if leader := s.Leader(); leader != 0 && leader != s.id {
		return nil, fmt.Errorf("%w: %w", waitlist.ErrNotParked, NotLeaderError{leader})
	}
	return s.Log.Propose(ctx, func(ctx context.Context, id uint64) error {
		select {
		case s.proposals <- proposal{id, submit}:
			if !s.submitting.Swap(true) { // otherwise a goroutine is already waiting for the lock
				go s.WithRaft(s.submitLocked)
			}
		case <-ctx.Done():
			s.Log.Drop(id, ctx.Err()) // Raft has not seen the command
		}
		return nil
	})
}

// submitLocked passes all queued proposals to Raft, so that they share one Ready and one save.
func (s *Shard) submitLocked(node *raft.RawNode) {
	s.submitting.Store(false) // first, so that a proposal that this call misses starts the next call
	for range len(s.proposals) {
		p := <-s.proposals
		if !s.closed && s.Log.Waiting(p.id) { // the write may have ended while mu was held
			s.Log.Drop(p.id, p.submit(node, p.id)) // as during a transfer; does nothing for nil
		}
	}
}

// Read returns nil once a read of the state machine is linearizable.
func (s *Shard) Read(ctx context.Context) error {
	return s.Log.Read(ctx, func(id uint64) {
		queued := s.question.Load()
		for !s.question.CompareAndSwap(queued, max(queued, id)) {
			queued = s.question.Load()
		}
		if queued != 0 {
			return // A goroutine is waiting. The highest id serves the reads of the others too.
		}
		go s.WithRaft(func(node *raft.RawNode) {
			if !s.closed {
				node.ReadIndex(binary.BigEndian.AppendUint64(nil, s.question.Swap(0)))
			}
		})
	})
}
