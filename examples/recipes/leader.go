package recipes

import (
	"context"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// bareLeader is a leader for one term, without storage, election or transport. It applies a
// command only after a quorum has acked the command's index. It applies the commands one at a time,
// in the order of the log, and without gaps, even those whose clients have left.
//
// Under overload, proposals beyond the capacity are rejected. Choose the capacity by the formula in
// docs/overload.md. It counts only uncommitted entries, so apply must keep up with the commits. A
// follower that the quorum does not need may lag without bound. If that follower becomes needed,
// commits pause until it has caught up.
type bareLeader struct {
	send  func(index uint64, command string) // runs under mu, and must not block, panic or call ack
	apply func(index uint64, command string) // must not call propose or stepDown

	mu      sync.Mutex // held around every call that adds or ends a request
	commits *waitlist.WatermarkList[uint64]
	last    uint64 // the last index in the log
}

// newBareLeader starts a term on a log that has been committed and applied up to last.
func newBareLeader(last uint64, quorum waitlist.Quorum, capacity int, send, apply func(uint64, string)) (*bareLeader, error) {
	commits := waitlist.NewWatermarkList(last, waitlist.Options{
		Executor: waitlist.InOrder(), // callbacks run one at a time, and never under mu
		Timeout:  waitlist.Forever,   // an entry that timed out could commit, and never be applied
		Capacity: capacity,           // bounds the uncommitted entries
	})
	commits.Appended(last)
	if _, err := commits.SetQuorum(quorum, nil); err != nil {
		return nil, err
	}
	return &bareLeader{send: send, apply: apply, commits: commits, last: last}, nil
}

// propose returns nil once the command has been applied. If its error matches
// waitlist.ErrNotParked, the command is not in the log. After any other error, it may still commit.
//
// The log keeps command. If you make it a []byte, copy a reused buffer before the call.
func (l *bareLeader) propose(ctx context.Context, command string) error {
	result := make(chan error, 1) // buffered, so that the callback never waits for the client
	l.mu.Lock()
	err := l.commits.Add(l.last+1, func(out waitlist.Outcome[uint64]) {
		if out.Err == nil {
			l.apply(out.Key, command)
		}
		result <- out.Err
	})
	if err != nil {
		l.mu.Unlock()
		return err
	}
	l.last++
	l.commits.Appended(l.last) // before any sender can read the entry, or its acks could be dropped
	l.send(l.last, command)
	l.mu.Unlock()

	select {
	case err := <-result:
		return err
	case <-ctx.Done(): // the client leaves, and its request stays parked
		return ctx.Err()
	}
}

// ack records that peer has durably stored this leader's log up to index.
func (l *bareLeader) ack(index uint64, peer waitlist.PeerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits.Ack(index, peer)
}

// stepDown ends the term. Once it has returned, nothing more is sent or applied.
func (l *bareLeader) stepDown() {
	l.mu.Lock()
	l.commits.Close() // fails the uncommitted proposals with ErrClosed, and rejects new ones
	l.mu.Unlock()
	<-l.commits.Done() // waits for the callbacks
}
