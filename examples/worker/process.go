package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

const requestTimeout = 5 * time.Second // for one request to the server

// A worker processes jobs while it holds the queue's lease.
type worker struct {
	name  string
	grace time.Duration     // how long jobs may run after a stop request
	slots int               // limit on jobs in flight
	emit  func(queue.Event) // called concurrently
	queue *queue.Queue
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
		newTerm(w, l).serve(ctx)
	}
}

// storeAndAck stores a job's result and then acks its message. It returns the event's kind and note.
func (w *worker) storeAndAck(j queue.Job, msg jetstream.Msg, result queue.Effect) (what, note string) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	first, err := w.queue.Apply(ctx, j, result)
	if err != nil {
		w.warn(errors.Join(err, msg.NakWithDelay(time.Second)))
		return "returned", "done, but not applied"
	}
	w.check("ack", msg.DoubleAck(ctx))
	if !first {
		return "done", "had been applied"
	}
	return "done", "applied"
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
