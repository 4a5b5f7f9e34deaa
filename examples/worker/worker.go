package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

const (
	jobTimeout     = 10 * time.Minute
	requestTimeout = 5 * time.Second // for one request to the server
)

// A worker processes jobs while it holds the queue's lease.
type worker struct {
	name  string
	grace time.Duration     // how long jobs may run after a stop request
	slots int               // limit on jobs in flight
	emit  func(queue.Event) // called concurrently
	queue *queue.Queue
}

// A deliveryKey includes the delivery count, so that a late result cannot complete a redelivery.
type deliveryKey struct{ seq, delivery uint64 }

// A term is the state of a worker while it holds one lease.
type term struct {
	*worker
	lease *lease
	jobs  *waitlist.WaitingList[deliveryKey] // messages that are not yet acked or nacked
	freed chan struct{}                      // signals that an entry has ended
}

// run acquires the lease and processes jobs, repeatedly, until ctx ends.
func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.emit(queue.Event{What: "waiting"})
		l, err := acquire(ctx, w.queue.Leases, w.name, w.queue.Timeout, w.warn)
		if err != nil {
			w.emit(queue.Event{What: "stopped", Note: "without the lease"})
			return
		}
		w.emit(queue.Event{What: "lease", Note: fmt.Sprint("since revision ", l.Term)})
		jobs := waitlist.New[deliveryKey](waitlist.Options{Name: "claims", Timeout: jobTimeout, Capacity: w.slots})
		(&term{w, l, jobs, make(chan struct{}, 1)}).serve(ctx)
	}
}

// serve processes jobs until ctx ends or the lease is lost. Then it hands over the unfinished jobs and the lease.
func (t *term) serve(ctx context.Context) {
	pulling, stopPulling := context.WithCancel(ctx)
	var puller sync.WaitGroup
	free := func() int { return t.slots - t.jobs.Len() }
	puller.Go(func() { t.queue.Pull(pulling, free, t.freed, t.park, t.warn) })
	select {
	case <-t.lease.held.Done():
		t.emit(queue.Event{What: "lost"})
	case <-ctx.Done():
		t.emit(queue.Event{What: "stopping", Note: fmt.Sprint(t.jobs.Len(), " in flight")})
	}
	grace, cancel := context.WithTimeout(t.lease.held, t.grace) // losing the lease cuts it short
	defer cancel()
	stopPulling()
	puller.Wait()              // an open pull request would receive the messages that we nack
	_ = t.jobs.Shutdown(grace) // aborted jobs are reported below
	<-t.jobs.Done()            // every callback has returned

	if err := t.queue.Conn.FlushTimeout(requestTimeout); err != nil { // nacks are not confirmed
		t.warn(err)
	}
	t.lease.release()
	s := t.jobs.Stats()
	t.emit(queue.Event{What: "stopped", Note: fmt.Sprintf("%d claimed, %d done, %d aborted by shutdown",
		s.Added, s.Completed, s.Added-s.Completed)})
}

// park adds a message to the list, and then starts its job.
func (t *term) park(j queue.Job, msg jetstream.Msg, meta *jetstream.MsgMetadata) {
	key, interval := deliveryKey{meta.Sequence.Stream, meta.NumDelivered}, t.queue.Timeout/3
	inProgress := func(waitlist.Tally) time.Duration {
		go func() { t.check("in progress", msg.InProgress()) }() // a reminder must not block
		return interval
	}
	err := t.jobs.Add(key, waitlist.External(), func(out waitlist.Outcome[deliveryKey]) { t.reply(j, msg, out) },
		waitlist.Note(j.ID), waitlist.Remind(interval, inProgress))
	if err != nil {
		t.warn(errors.Join(err, msg.Nak()))
		return
	}
	t.emit(queue.Event{What: "claimed", Job: j.ID, Seq: key.seq, Delivery: key.delivery})
	// The timer stands in for asynchronous work. Complete does nothing if the entry has already ended.
	time.AfterFunc(j.Takes, func() { t.jobs.Complete(key, "took "+j.Takes.String()) })
}

// reply acks or nacks a delivery, exactly once. It runs on the goroutine that ended the entry, so it waits for the
// server only after Complete.
func (t *term) reply(j queue.Job, msg jetstream.Msg, out waitlist.Outcome[deliveryKey]) {
	notify(t.freed)
	e := queue.Event{What: "returned", Job: j.ID, Seq: out.Key.seq, Delivery: out.Key.delivery, Note: out.End.String()}
	switch out.End {
	case waitlist.EndCompleted:
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		result := queue.Effect{By: t.name, Lease: t.lease.Term, Delivery: out.Key.delivery, Result: out.Value.(string)}
		first, err := t.queue.Apply(ctx, j, result)
		if err != nil {
			t.warn(errors.Join(err, msg.NakWithDelay(time.Second)))
			e.Note = "done, but not applied"
			break
		}
		e.What, e.Note = "done", "applied"
		if !first {
			e.Note = "had been applied"
		}
		t.check("ack", msg.DoubleAck(ctx))
	case waitlist.EndTimedOut:
		t.check("nak", msg.NakWithDelay(t.queue.Timeout)) // lets other jobs go first
	default: // EndClosed
		t.check("nak", msg.Nak())
	}
	t.emit(e)
}

// check reports an ack that could not be sent. The server then redelivers after AckWait.
func (w *worker) check(kind string, err error) {
	if err != nil && !errors.Is(err, jetstream.ErrMsgAlreadyAckd) {
		w.warn(fmt.Errorf("%s: %w", kind, err))
	}
}

func (w *worker) warn(err error) { w.emit(queue.Event{What: "trouble", Note: err.Error()}) }

// notify signals c, unless a signal is already pending.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
