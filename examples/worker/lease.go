package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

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
