//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/txlog"
)

const (
	voteTimeout          = 2 * time.Second
	maxInFlight          = 128 // bounds the locks that pile up while a server is down
	minResend, maxResend = 50 * time.Millisecond, 500 * time.Millisecond
)

// A coordinator moves money between banks by two-phase commit with presumed abort.
//
// A transaction is parked in two lists. In undecided it waits for votes; the callback runs exactly once, so there
// is one decision. In inFlight it waits until every participant has finished, and a reminder resends the decision.
// Callbacks only enqueue work, so neither list needs an Executor.
type coordinator struct {
	undecided    *waitlist.WaitingList[string]
	inFlight     *waitlist.WaitingList[string]
	participants []*participant // indexed by PeerID
	log          *txlog.Log
	probe        failpoint.Probe
	seq          atomic.Uint64
	unanswered   sync.Map    // set of the request names with an attempt that has no reply yet
	draining     atomic.Bool // from when inFlight may abort its entries until the log is final

	ctx     context.Context // ends the workers
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

// newCoordinator starts with every participant down, until resolve has run there: a retry must not get a final no
// vote while its earlier attempt can still commit.
func newCoordinator(log *txlog.Log, banks []bank.Database, probe failpoint.Probe) *coordinator {
	c := &coordinator{
		log: log, probe: probe, participants: newParticipants(banks),
		undecided: waitlist.New[string](waitlist.Options{Name: "undecided", Timeout: voteTimeout}),
		inFlight:  waitlist.New[string](waitlist.Options{Name: "in flight", Timeout: waitlist.Forever, Capacity: maxInFlight}),
	}
	for _, p := range c.participants {
		c.undecided.PeerDown(p.peer, bank.Classify(errors.New("recovery has not finished on this server")))
	}
	return c
}

// begin starts a transfer. done is called exactly once and must not block.
//
// Only a commit stores the idempotency key, so an attempt that arrives after a final abort is a new transfer. Here a pipe
// keeps attempts in order. If your transport can reorder them, store final aborts too.
func (c *coordinator) begin(t bank.Transfer, done func(bank.Result)) {
	if err := t.Validate(len(c.participants)); err != nil {
		done(bank.Abort(bank.ReasonBad, err))
		return
	}
	// A retry that overtook an undecided attempt could get a final no vote, and that attempt could still commit.
	// Once decided, an attempt has either aborted, or holds its name's lock on each of its servers.
	if _, busy := c.unanswered.LoadOrStore(t.Request, nil); busy {
		done(bank.Abort(bank.ReasonBusy, errors.New("an earlier attempt is undecided")))
		return
	}
	reply := func(r bank.Result) { c.unanswered.Delete(t.Request); done(r) }
	id := fmt.Sprintf("%s%d-%d", c.prefix(), c.log.Epoch, c.seq.Add(1))
	tx := &transaction{Transfer: t, id: id, changes: t.Changes(len(c.participants)), done: reply}
	all := waitlist.All(slices.Collect(maps.Keys(tx.changes))...)
	err := c.inFlight.Add(id, all, func(out waitlist.Outcome[string]) {
		if out.End == waitlist.EndReached && tx.commit.Load() {
			c.probe.At(failpoint.AllSent)
			c.log.End(id)
		}
	}, waitlist.Remind(minResend, c.resend(tx)))
	if err == nil {
		err = c.undecided.Add(id, all, func(out waitlist.Outcome[string]) { c.decide(tx, out) })
	}
	if err != nil { // nothing was sent
		c.inFlight.Complete(id, nil)
		reply(bank.Abort(reasonOf(err), err))
		return
	}
	c.probe.At(failpoint.Parked)
	for peer := range tx.changes {
		c.participants[peer].votes <- tx // buffered for maxInFlight
	}
}

// vote is phase one: it asks a participant to prepare, and records its vote.
func (c *coordinator) vote(p *participant, lazy *bank.LazyConn, tx *transaction) {
	if !c.undecided.Has(tx.id) { // already aborted
		c.inFlight.Ack(tx.id, p.peer)
		return
	}
	conn, err := lazy.Get(c.ctx)
	if err != nil {
		// Abort everything that needs this server, until resolve calls PeerUp.
		c.undecided.PeerDown(p.peer, bank.Classify(err))
	} else if err = bank.Prepare(c.ctx, conn, tx.id, tx.Transfer, tx.changes[p.peer]); err != nil {
		c.undecided.Nack(tx.id, p.peer, bank.Classify(err))
	}
	if err != nil {
		c.inFlight.Ack(tx.id, p.peer) // it needs no decision
		return
	}
	c.probe.At(failpoint.Prepared)
	switch c.undecided.Ack(tx.id, p.peer) {
	case waitlist.AckCounted:
		c.probe.At(failpoint.FirstVote)
	case waitlist.AckUnknown: // aborted meanwhile, without this vote in the tally
		p.send(tx)
	}
}

// decide commits if all participants voted yes, and aborts after a no vote, a timeout or a shutdown.
func (c *coordinator) decide(tx *transaction, out waitlist.Outcome[string]) {
	prepared := slices.Collect(out.Tally.Acked())
	switch out.End {
	case waitlist.EndReached:
		c.probe.At(failpoint.AllVoted)
		c.commit(tx, prepared)
		return
	case waitlist.EndUnreachable:
		c.probe.At(failpoint.VotedNo)
	}
	reason := reasonOf(out.Err)
	if out.End == waitlist.EndUnreachable {
		reason = bank.Classify(out.Reason()).Reason
	}
	c.abort(tx, prepared, reason, out.Err)
}

// deliver is phase two: one attempt to commit or roll back at a participant.
func (c *coordinator) deliver(p *participant, lazy *bank.LazyConn, tx *transaction) {
	commit := tx.commit.Load()
	if conn, err := lazy.Get(c.ctx); err != nil || bank.Finish(c.ctx, conn, tx.id, commit) != nil {
		return // the reminder resends
	}
	if !commit {
		c.probe.At(failpoint.RolledBack)
	}
	c.inFlight.Ack(tx.id, p.peer)
}

// resend returns a reminder that repeats the decision, with backoff, to participants that have not acked it.
func (c *coordinator) resend(tx *transaction) func(waitlist.Tally) time.Duration {
	backoff := minResend
	return func(t waitlist.Tally) time.Duration {
		for peer := range t.Missing() {
			if tx.sent.Load()&(1<<peer) != 0 {
				c.participants[peer].send(tx)
			}
		}
		backoff = min(2*backoff, maxResend)
		return backoff
	}
}

// resolve finishes the transactions that are prepared at p but not in flight, and then marks p as up.
func (c *coordinator) resolve(ctx context.Context, p *participant, lazy *bank.LazyConn, keep string) error {
	if err := c.finishOrphans(ctx, p, lazy, keep, c.unfinished); err != nil {
		return err
	}
	c.undecided.PeerUp(p.peer)
	return nil
}

// unfinished reports whether the resolver must leave a transaction alone. Shutdown removes entries whose commit record
// may still become durable, so while draining, the absence of an entry proves nothing.
func (c *coordinator) unfinished(id string) bool {
	return c.inFlight.Has(id) || c.draining.Load() // in this order, since draining is set first
}

// drain lets transactions finish until ctx ends. Then it aborts the undecided ones and returns an error.
func (c *coordinator) drain(ctx context.Context) (waitlist.Stats, error) {
	_ = c.undecided.Shutdown(ctx) // Stats counts what it aborted
	<-c.undecided.Done()          // the last decision has been taken
	c.draining.Store(true)
	err := c.inFlight.Shutdown(ctx)
	c.cancel()
	c.workers.Wait()
	<-c.inFlight.Done()
	return c.undecided.Stats(), err
}
