package recipes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
	"github.com/waitlist-go/waitlist/raftwait"
)

// This file holds the code for raft.Node that docs/raft.md shows, and nothing else. Its tests are
// in raftnode_test.go and raftdisk_test.go.

// hostTimeout is the default, which suits a host without limits.
const hostTimeout = 10 * time.Second

func newRaftHost(metrics *waitlistprom.Metrics, page *debug.Registry) *raftwait.Host[string] {
	host := raftwait.NewHost[string](raftwait.Options{Timeout: hostTimeout, Instrument: metrics.Instrument})
	for _, list := range host.Lists() {
		waitlistprom.Watch(metrics, list)
		page.Add(debug.List(list.Name(), list))
	}
	return host
}

type raftNode struct {
	// Set these before you call start.
	send  func(*raftpb.Message)
	save  func(raft.Ready)
	apply func(index uint64, command []byte) (result string)

	id        uint64
	node      raft.Node
	log       *raftwait.Log[string]
	observing sync.Mutex
	leader    atomic.Uint64             // unlike log.Leader, it is known while a save hangs
	hangsAt   atomic.Pointer[time.Time] // when the current Ready counts as hung; nil between two
}

func (n *raftNode) start(host *raftwait.Host[string], name string, config *raft.Config) error {
	config.PreVote, config.CheckQuorum = true, true // so a voter that is cut off loses its leader
	config.DisableProposalForwarding = true         // or a repeated message appends a command twice
	config.MaxUncommittedEntriesSize = 16 << 20     // 16 times your largest command
	term, err := config.Storage.Term(config.Applied)
	if err != nil {
		return err
	}
	n.id, n.log, n.node = config.ID, host.Open(name, term, config.Applied), raft.RestartNode(config)
	return nil
}

type notLeaderError struct{ leader uint64 }

func (e notLeaderError) Error() string { return fmt.Sprintf("node %d leads", e.leader) }

func (n *raftNode) awaitLeader(ctx context.Context) (leader uint64, err error) {
	if n.hung() { // the log has no leader until the save returns, so do not wait
		return n.leader.Load(), nil
	}
	return n.log.WaitLeader(ctx) // or the log would reject the request during an election
}

func (n *raftNode) write(ctx context.Context, command []byte) (string, error) {
	leader, err := n.awaitLeader(ctx)
	if err != nil {
		return "", err
	}
	// Raft drops a follower's writes. Reject them before Propose, which would count them as
	// failures of the log, and page for a healthy follower.
	if leader != 0 && leader != n.id {
		return "", fmt.Errorf("%w: %w", waitlist.ErrNotParked, notLeaderError{leader})
	}
	return n.log.Propose(ctx, func(ctx context.Context, id uint64) error {
		err := n.node.Propose(ctx, append(binary.BigEndian.AppendUint64(nil, id), command...))
		if errors.Is(err, raft.ErrProposalDropped) { // after other errors, it may be in the log
			n.log.Drop(id, err)
		}
		return err
	})
}

func (n *raftNode) read(ctx context.Context) error {
	if _, err := n.awaitLeader(ctx); err != nil {
		return err
	}
	return n.log.Read(ctx, func(id uint64) {
		go func() { // other reads share the question, so it must outlive ctx
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = n.node.ReadIndex(ctx, binary.BigEndian.AppendUint64(nil, id))
		}()
	})
}

func (n *raftNode) run(ctx context.Context, config *raft.Config, hostTimeout time.Duration) {
	const tick = 20 * time.Millisecond
	electionTimeout := time.Duration(config.ElectionTick) * tick
	hangsAfter := max(10*electionTimeout, hostTimeout)
	go func() { // keeps reporting while a save blocks the loop below
		for ; ctx.Err() == nil; time.Sleep(tick) {
			n.observe()
		}
	}()
	ticks := time.Tick(tick)
	for {
		select {
		case <-ticks: // the ticks during one Ready count as one
			n.node.Tick()
		case ready := <-n.node.Ready():
			n.hangsAt.Store(new(time.Now().Add(hangsAfter)))
			n.saveAndSend(ready)
			n.handle(ready)
			n.hangsAt.Store(nil)
			n.node.Advance()
		case <-ctx.Done():
			return
		}
	}
}

func (n *raftNode) saveAndSend(ready raft.Ready) {
	var afterSave []*raftpb.Message
	for _, m := range ready.Messages {
		if vouchesForSave(m, ready) {
			afterSave = append(afterSave, m)
		} else {
			n.send(m)
		}
	}
	n.save(ready)
	for _, m := range afterSave {
		n.send(m)
	}
}

func vouchesForSave(m *raftpb.Message, ready raft.Ready) bool {
	switch m.GetType() {
	case raftpb.MsgAppResp, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return true
	case raftpb.MsgVote: // or it could elect this node after a crash has lost these entries
		return len(ready.Entries) > 0
	}
	return false
}

func (n *raftNode) observe() {
	n.observing.Lock()
	defer n.observing.Unlock()
	status := n.node.Status()
	state := raftwait.State{Term: status.GetTerm(), Leader: status.Lead, Commit: status.GetCommit()}
	if n.hung() {
		state.Leader = 0 // the log then rejects new requests, and pages
	} else {
		n.leader.Store(status.Lead)
	}
	n.log.Observe(state)
}

func (n *raftNode) handle(ready raft.Ready) {
	n.observe()
	for _, state := range ready.ReadStates {
		n.log.ReadIndex(binary.BigEndian.Uint64(state.RequestCtx), state.Index)
	}
	if snapshot := ready.Snapshot.GetMetadata(); snapshot != nil {
		n.log.Applied(snapshot.GetTerm(), snapshot.GetIndex())
	}
	for _, entry := range ready.CommittedEntries {
		if entry.GetType() == raftpb.EntryNormal && len(entry.Data) > 0 {
			n.log.Complete(binary.BigEndian.Uint64(entry.Data), n.apply(entry.GetIndex(), entry.Data[8:]))
		} // apply a change of members here
		n.log.Applied(entry.GetTerm(), entry.GetIndex())
	}
}

func (n *raftNode) hung() bool {
	hangsAt := n.hangsAt.Load()
	return hangsAt != nil && time.Now().After(*hangsAt)
}

func (n *raftNode) step(ctx context.Context, m *raftpb.Message) error {
	if !n.hung() {
		return n.node.Step(ctx, m)
	}
	// Drop the message, since Raft would keep its response until the save returns.
	if m.GetType() == raftpb.MsgHeartbeat {
		n.leader.Store(m.GetFrom()) // so that write names the current leader
	}
	return nil
}
