package term

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

var (
	errNotLeader   = errors.New("not the leader")                               // the entry is not in the log
	errSteppedDown = errors.New("leader stepped down; the result is not known") // the next leader may commit it
	errInherited   = fmt.Errorf("too many uncommitted entries from earlier terms: %w: %w", waitlist.ErrNotParked, waitlist.ErrFull)
)

// quorumTimeout is how long a leader goes on without hearing from a majority. Make it your election timeout, which must
// span several heartbeats.
const quorumTimeout = time.Second

// term is one term of a leader that counts acks itself. A proposal succeeds only when a majority of the voters holds
// its entry, so that every later leader has it. Each term has its own lists, so no ack counts in another term.
// A leader that is cut off from the majority steps down after quorumTimeout, which ends every proposal and read.
//
// Elections and log matching are yours, and must follow Raft. A peer acks an index only when its log is durable and
// equals the leader's up to there. The leader's own disk acks like any other peer.
//
// Under overload, proposals beyond the capacity are rejected, and the others commit in time. A follower that the majority
// does not need may lag without bound. If it becomes needed, commits pause until it has caught up. Do not let heartbeats
// queue behind its entries, or the leader steps down meanwhile.
//
// Rounds show only that peers can be reached. If stalled disks stop the commits, proposals wait until those recover. So
// stop a node whose disk has stalled, and bound each client's wait in its handler.
type term struct {
	self    waitlist.PeerID
	number  uint64
	first   uint64                          // the index of this term's first entry
	commits *waitlist.WatermarkList[uint64] // by log index
	rounds  *waitlist.WatermarkList[uint64] // by heartbeat: see startRound
	round   atomic.Uint64                   // the last round that has started
	cutOff  *time.Timer                     // steps down, unless a round is confirmed first
	enqueue func(entry)                     // hands an entry to the log writer under mu, so it must not block
	limit   uint64                          // of uncommitted entries; 0 means none
	lastAck ackTimes

	mu          sync.Mutex
	last        uint64 // the last index in the log
	config      config
	configIndex uint64 // the config may change once this index has committed
	ended       bool
}

type entry struct {
	term, index uint64
	command     string // empty in a no-op and in a change of config
	config      config // nil unless it changes
}

// ack is a peer's response to an append or a heartbeat.
type ack struct {
	peer               waitlist.PeerID
	term, index, round uint64 // term and round are echoed from the leader's message
}

// beginTerm starts a term for a leader whose log ends at last, and is known to be committed up to committed. c is the
// latest config in that log.
//
// capacity bounds the uncommitted entries, including those of earlier terms. Only the no-op and a
// change of config can exceed it. Choose it by the formula in docs/overload.md.
// An entry must commit even if its client has left, so with too many entries the log commits at
// full speed while every client times out.
func beginTerm(self waitlist.PeerID, number, committed, last uint64, c config, capacity int, enqueue func(entry)) (*term, error) {
	t := &term{self: self, number: number, first: last + 1, last: last, configIndex: last + 1, enqueue: enqueue, limit: uint64(capacity)}
	t.commits = waitlist.NewWatermarkList(committed, waitlist.Options{
		Capacity: capacity,           // with no timeout, this bounds the uncommitted proposals
		Timeout:  waitlist.Forever,   // an entry in the log may still commit, so only stepDown gives up on it
		Executor: waitlist.InOrder(), // no callback runs under mu
	})
	t.rounds = waitlist.NewWatermarkList(uint64(0), waitlist.Options{Capacity: 10_000})
	t.commits.BeginTerm(t.first)
	t.rounds.Appended(0)
	if err := t.setConfigLocked(c); err != nil {
		return nil, err
	}
	t.appendLocked(entry{}) // a no-op, with which the entries of earlier terms commit
	t.cutOff = time.AfterFunc(quorumTimeout, t.stepDown)
	return t, nil
}

func (t *term) appendLocked(e entry) {
	t.last++
	e.term, e.index = t.number, t.last
	t.commits.Appended(t.last)
	t.enqueue(e)
}

// propose calls reply exactly once, unless it returns an error. Then the command is not in the log. Successes are
// reported in the order of the log. An error that matches waitlist.ErrFull means overload: retry after a delay.
//
// reply must not block, since the capacity does not bound the executor's queue. It may propose again. Without the
// executor that would deadlock, because SetQuorum would run it under mu.
//
// The log keeps command. If you make it a []byte, copy a reused buffer before the call.
func (t *term) propose(command string, reply func(index uint64, err error)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || t.config[t.self] == 0 { // a leader that is removing itself takes no more
		return errNotLeader
	}
	committed := t.commits.Watermark()
	if t.limit > 0 && committed < t.first && t.last-committed >= t.limit {
		return errInherited // the list's Capacity counts only this term's proposals
	}
	err := t.commits.Add(t.last+1, func(out waitlist.Outcome[uint64]) { reply(out.Key, out.Err) })
	if err == nil {
		t.appendLocked(entry{command: command})
	}
	return err
}

// acked counts a response, and returns the commit index, up to which the node may apply its log.
func (t *term) acked(a ack) (committed uint64) {
	if a.term == t.number {
		if t.commits.Ack(a.index, a.peer) != waitlist.AckNotMember {
			t.lastAck.record(a.peer)
		}
		t.ackRound(a.round, a.peer)
	}
	return t.commits.Watermark()
}

func (t *term) ackRound(round uint64, peer waitlist.PeerID) {
	if t.rounds.Ack(round, peer) == waitlist.AckDecided {
		t.cutOff.Reset(quorumTimeout)
	}
}

// startRound returns the number to send in the next heartbeat. Call it from one goroutine, even while there are no
// requests. If it reports false, the term is over: stop the heartbeats, call stepDown, and become a follower.
func (t *term) startRound() (round uint64, leading bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if removed := t.config[t.self] == 0 && t.commits.Watermark() >= t.configIndex; removed || t.ended {
		return 0, false
	}
	round = t.round.Add(1)
	t.rounds.Appended(round)
	t.ackRound(round, t.self)
	return round, true
}

// stepDown ends the term, and may be called repeatedly. Once it has returned, nothing more is enqueued, and every reply
// has returned. Call it, and drain the log writer, before the node accepts another leader's entries. Do not call it
// from a reply, or under a lock that a reply takes.
//
// If your list outlives the term, park the term's requests with InSession, and call Session.End instead. Done then stays
// open, so wait for a sync.WaitGroup of the callbacks. Add to it in propose, under mu and after the check of ended. An
// entry with OnSettled still settles after its session has ended, so put the term in each message.
func (t *term) stepDown() {
	t.mu.Lock() // waits for a proposal that is between Add and enqueue
	t.ended = true
	t.mu.Unlock()
	t.rounds.Close()
	t.commits.FailAll(errSteppedDown)
	t.commits.Close()
	<-t.commits.Done() // waits for callbacks that an ack had already claimed
}
