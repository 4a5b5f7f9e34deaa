package recipes

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// propose is for use on top of a Raft library. It returns the row that the apply loop passes to n.list.Complete(id,
// result). Put the id in the command, and make it unique across nodes, because every node applies every command.
func propose(ctx context.Context, n *node, term *waitlist.Session, submit func(id uint64) error) (row, error) {
	id := n.lastID.Add(1)
	out, err := n.list.Wait(ctx, id, waitlist.External(), func() error { return submit(id) }, waitlist.InSession(term))
	if err != nil {
		return row{}, err // unless out.End is 0, the command may still commit
	}
	return out.Value.(row), nil
}

// term is one term of a leader that computes the commit index itself. To step down, call End. That ends the requests,
// while acks of this term may still move its watermark, which is safe. Each term has its own list, so an ack of one
// term cannot count in another.
//
// After an election, propose a no-op entry, as Raft does. Otherwise the entries of earlier terms stay uncommitted until
// a client writes.
type term struct {
	waitlist.Session
	number  uint64
	commits *waitlist.WatermarkList[uint64]

	mu   sync.Mutex
	last uint64 // the last index in the log
}

func newTerm(number, committed, last uint64, voters waitlist.Quorum, opts waitlist.Options) (*term, error) {
	t := &term{number: number, commits: waitlist.NewWatermarkList(committed, opts), last: last}
	t.commits.BeginTerm(last + 1) // earlier entries commit only with one of this term
	t.commits.Appended(last)
	_, err := t.commits.SetQuorum(voters, nil)
	return t, err
}

// propose calls reply exactly once, unless it returns an error. enqueue hands the entry to the log writer. It runs
// under mu, which keeps entries in order, so it must not block or call the term's methods.
func (t *term) propose(enqueue func(term, index uint64), reply func(error)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.commits.Add(t.last+1, func(out waitlist.Outcome[uint64]) { reply(out.Err) }, waitlist.InSession(&t.Session))
	if err == nil {
		t.last++
		t.commits.Appended(t.last)
		enqueue(t.number, t.last)
	}
	return err
}

// stored records that a peer, or the leader's own disk, holds the log up to index.
func (t *term) stored(peer waitlist.PeerID, term, index uint64) {
	if term == t.number {
		t.commits.Ack(index, peer)
	}
}

var errTooFewReplicas = errors.New("too few in-sync replicas")

// partition is Kafka's acks=all. Start with Appended(last) and SetQuorum(All(replicas...), nil), Ack what each fetch
// shows a replica to hold, and change the in-sync set from one goroutine. Below the minimum, new producers are
// rejected, and those that are waiting get an error as soon as the remaining replicas have acked. Their records stay in
// the log and become visible.
//
// Indexes are inclusive, whereas Kafka's fetch offset, log end offset and high watermark name the next record. So an
// empty partition starts at -1, and Ack and expand take the fetch offset minus 1.
type partition struct {
	commits   *waitlist.WatermarkList[int64]
	minInSync int

	mu   sync.Mutex
	last int64 // the last offset in the log
}

// produce calls reply exactly once, unless it returns an error. enqueue is as for a term's propose.
func (p *partition) produce(enqueue func(offset int64), reply func(error)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.check(p.commits.Quorum()); err != nil {
		return err // not in the log
	}
	err := p.commits.Add(p.last+1, func(out waitlist.Outcome[int64]) { reply(cmp.Or(out.Err, p.check(out.Tally.Quorum()))) })
	if err == nil {
		p.last++
		p.commits.Appended(p.last)
		enqueue(p.last)
	}
	return err
}

func (p *partition) check(inSync waitlist.Quorum) error {
	if len(inSync.Members()) < p.minInSync {
		return errTooFewReplicas
	}
	return nil
}

// shrink removes a lagging replica, which ends the requests that it held up.
func (p *partition) shrink(replica waitlist.PeerID) error {
	inSync := slices.DeleteFunc(p.commits.Quorum().Members(), func(id waitlist.PeerID) bool { return id == replica })
	_, err := p.commits.SetQuorum(waitlist.All(inSync...), nil)
	return err
}

// expand adds a replica that is not in the set and holds the log up to offset, or fails with ErrBehind.
func (p *partition) expand(replica waitlist.PeerID, offset int64) error {
	inSync := append(p.commits.Quorum().Members(), replica)
	_, err := p.commits.SetQuorum(waitlist.All(inSync...), map[waitlist.PeerID]int64{replica: offset})
	return err
}

// producer can flush. Waiting for the last index is not a flush: a Wait is woken before any callback runs, and timeouts
// have no order.
type producer struct {
	commits *waitlist.WatermarkList[uint64]
	pending sync.Map // its keys are channels, each closed when a callback has returned
}

// send calls done exactly once.
func (p *producer) send(index uint64, done func(error)) {
	returned := make(chan struct{})
	p.pending.Store(returned, nil)
	end := func(err error) {
		defer p.pending.Delete(returned)
		defer close(returned)
		done(err)
	}
	if err := p.commits.Add(index, func(out waitlist.Outcome[uint64]) { end(out.Err) }); err != nil {
		end(err)
	}
}

// flush returns nil once the callbacks of all earlier sends have returned. Do not call it from one.
func (p *producer) flush(ctx context.Context) error {
	for returned := range maps.Collect(p.pending.Range) {
		select {
		case <-returned.(chan struct{}):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// readIndexer batches ReadIndex. Reads share one confirmation of leadership, but never one that started before they
// did. Then each waits until its index is applied, with readAfter.
type readIndexer struct {
	rounds *waitlist.WaitingList[uint64]
	wake   chan struct{} // with a buffer of 1

	mu   sync.Mutex
	next uint64 // the round that has not started
}

// request calls done exactly once, unless it returns an error. The outcome's Value is the read index.
func (r *readIndexer) request(done waitlist.Callback[uint64], term *waitlist.Session) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	added, err := r.rounds.AddOrJoin(r.next, waitlist.External(), done, waitlist.InSession(term))
	if added && len(r.wake) == 0 {
		r.wake <- struct{}{}
	}
	return err
}

// round is for one goroutine to call after each receive from wake. confirm must have a timeout.
func (r *readIndexer) round(confirm func() (index uint64, err error)) {
	r.mu.Lock()
	round := r.next
	r.next++
	r.mu.Unlock()
	if index, err := confirm(); err != nil {
		r.rounds.Fail(round, err)
	} else {
		r.rounds.Complete(round, index)
	}
}

// readAfter lets a client read its own writes on a follower. The apply loop calls applied.Advance after it has updated
// the state machine.
func readAfter(ctx context.Context, applied *waitlist.WatermarkList[uint64], lastWrite uint64, read func() row) (row, error) {
	if _, err := applied.Wait(ctx, lastWrite); err != nil {
		return row{}, err // try another replica
	}
	return read(), nil
}
