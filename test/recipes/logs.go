package recipes

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// propose returns the row that the apply loop passes to n.list.Complete(id, result).
func propose(ctx context.Context, n *node, term *waitlist.Session, submit func(id uint64) error) (row, error) {
	id := n.lastID.Add(1)
	out, err := n.list.Wait(ctx, id, waitlist.External(), func() error { return submit(id) }, waitlist.InSession(term))
	if err != nil {
		return row{}, err // unless out.End is 0, the command may still commit
	}
	return out.Value.(row), nil
}

var errNotLeader = errors.New("not the leader")

type leader struct {
	commits *waitlist.WatermarkList[uint64] // with Executor: waitlist.InOrder(), so no callback runs under mu

	mu   sync.Mutex
	term uint64 // 0 unless this node leads
	last uint64 // the last index in the log
}

func (l *leader) elected(term, last uint64, voters waitlist.Quorum) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits.BeginTerm(last + 1) // earlier entries commit only with one of this term
	if _, err := l.commits.SetQuorum(voters, nil); err != nil {
		return err
	}
	l.term, l.last = term, last
	return nil
}

// propose calls reply exactly once, unless it returns an error. enqueue hands the entry to the log writer.
// It runs under mu, which keeps entries in order, so it must not block or call the leader's methods.
func (l *leader) propose(enqueue func(term, index uint64), reply func(error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term == 0 {
		return errNotLeader
	}
	if err := l.commits.Add(l.last+1, func(out waitlist.Outcome[uint64]) { reply(out.Err) }); err != nil {
		return err
	}
	l.last++
	enqueue(l.term, l.last)
	return nil
}

// stored records that a peer, or the leader's own disk, holds the log up to index.
func (l *leader) stored(peer waitlist.PeerID, term, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term != 0 && term == l.term && index <= l.last {
		l.commits.Ack(index, peer)
	}
}

func (l *leader) stepDown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = 0
	l.commits.FailAll(errors.New("leadership lost; the entry may still commit"))
}

// shrink removes a lagging replica, which completes the requests that it held up.
func shrink(partition *waitlist.WatermarkList[int64], replica waitlist.PeerID, minInSync int) error {
	inSync := slices.DeleteFunc(partition.Quorum().Members(), func(p waitlist.PeerID) bool { return p == replica })
	if len(inSync) < minInSync {
		return errors.New("not enough in-sync replicas")
	}
	_, err := partition.SetQuorum(waitlist.All(inSync...), nil)
	return err
}

// expand adds a replica that holds the log up to offset, or fails with ErrBehind.
func expand(partition *waitlist.WatermarkList[int64], replica waitlist.PeerID, offset int64) error {
	inSync := append(partition.Quorum().Members(), replica)
	_, err := partition.SetQuorum(waitlist.All(inSync...), map[waitlist.PeerID]int64{replica: offset})
	return err
}

func readAfter(ctx context.Context, applied *waitlist.WatermarkList[uint64], lastWrite uint64, read func() row) (row, error) {
	if _, err := applied.Wait(ctx, lastWrite); err != nil {
		return row{}, err // try another replica
	}
	return read(), nil
}
