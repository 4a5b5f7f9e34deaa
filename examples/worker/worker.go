package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

const jobTimeout = 10 * time.Minute

// A deliveryKey includes the delivery count, so that a late result cannot complete a redelivery.
type deliveryKey struct{ seq, delivery uint64 }

// A term is the state of a worker while it holds one lease.
type term struct {
	*worker
	lease *lease
	jobs  *waitlist.WaitingList[deliveryKey] // messages that are not yet acked or nacked
	freed chan struct{}                      // signals that an entry has ended
}

func newTerm(w *worker, l *lease) *term {
	jobs := waitlist.New[deliveryKey](waitlist.Options{Name: "claims", Timeout: jobTimeout, Capacity: w.slots})
	return &term{worker: w, lease: l, jobs: jobs, freed: make(chan struct{}, 1)}
}

// serve processes jobs until ctx ends or the lease is lost. Then it hands over the unfinished jobs and the lease.
//
// Shutdown aborts a job's entry, but does not stop its work. If that work must not overlap with the next holder's, cancel
// it and wait for it before you release the lease.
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
		result := queue.Effect{By: t.name, Lease: t.lease.Term, Delivery: out.Key.delivery, Result: out.Value.(string)}
		e.What, e.Note = t.storeAndAck(j, msg, result)
	case waitlist.EndTimedOut:
		t.check("nak", msg.NakWithDelay(t.queue.Timeout)) // lets other jobs go first
	default: // EndClosed
		t.check("nak", msg.Nak())
	}
	t.emit(e)
}

var errLeaseLost = errors.New("the lease is lost")

// A lease is parked as an entry that expires with its TTL. Each renewal extends the deadline.
type lease struct {
	*queue.Lease
	list    *waitlist.WaitingList[string]
	held    context.Context // ends when the lease is lost or released
	renewer sync.WaitGroup
}

// acquire waits for the lease and keeps it renewed. It fails only if ctx ends first.
func acquire(ctx context.Context, bucket jetstream.KeyValue, name string, ttl time.Duration, warn func(error)) (*lease, error) {
	stored, err := queue.AcquireLease(ctx, bucket, name, ttl, warn)
	if err != nil {
		return nil, err
	}
	held, lose := context.WithCancelCause(context.Background())
	l := &lease{Lease: stored, held: held, list: waitlist.New[string](waitlist.Options{Name: "lease", Shards: 1})}
	// The reminder only signals. If it waited for the server, it would delay the timeout that reports the loss.
	due := make(chan struct{}, 1)
	remind := func(waitlist.Tally) time.Duration { notify(due); return ttl / 3 }
	err = l.list.Add(queue.LeaseKey, waitlist.External(), func(waitlist.Outcome[string]) { lose(errLeaseLost) },
		waitlist.Timeout(l.Remaining()), waitlist.Remind(ttl/3, remind))
	if err != nil { // it expired before the server's response arrived
		lose(errLeaseLost)
	}
	l.renewer.Go(func() {
		for {
			select {
			case <-due:
				l.renew()
			case <-held.Done():
				return
			}
		}
	})
	return l, nil
}

// renew retries until the lease is renewed or has ended.
func (l *lease) renew() {
	for l.held.Err() == nil {
		ctx, cancel := context.WithTimeout(context.Background(), min(l.Remaining(), l.TTL/3))
		err := l.Write(ctx)
		cancel()
		if err == nil {
			l.list.Extend(queue.LeaseKey, l.Remaining())
			return
		} else if errors.Is(err, queue.ErrTaken) {
			l.list.Fail(queue.LeaseKey, err)
		}
		retry.Sleep(l.held, l.TTL/20)
	}
}

// release deletes the lease, so that the next worker can acquire it at once.
func (l *lease) release() {
	l.list.Close()
	l.renewer.Wait()
	l.Delete()
}
