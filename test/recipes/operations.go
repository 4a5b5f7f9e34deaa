package recipes

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// grant leases a job to a worker. requeue runs if the lease expires or the list shuts down. A heartbeat calls
// Extend(lease, ttl), and a finished job Complete(lease, nil); both return false once the lease is lost. Each grant has
// a new id, so a previous holder cannot renew its successor's lease.
func grant(n *node, ttl time.Duration, requeue func()) (lease uint64, err error) {
	lease = n.lastID.Add(1)
	return lease, n.list.Add(lease, waitlist.External(), func(out waitlist.Outcome[uint64]) {
		if out.Err != nil {
			n.tasks.Go(requeue)
		}
	}, waitlist.Timeout(ttl))
}

// loggedWrite logs slow and failed requests, with the peers that have not responded. An entry has one reminder, so to
// resend as well, do both in one callback. Options.OnEnd can log the failures of a whole list, but without their keys.
func loggedWrite(ctx context.Context, n *node, r row, log *slog.Logger) error {
	out, err := request(ctx, n, "put", r, waitlist.Remind(100*time.Millisecond, func(t waitlist.Tally) time.Duration {
		n.tasks.Go(func() { log.Info("write is slow", "key", r.key, "tally", t) }) // a log handler can block
		return time.Second
	}))
	if err != nil {
		log.Warn("write failed", "key", r.key, "outcome", out)
	}
	return err
}

type list interface {
	Shutdown(context.Context) error
	Done() <-chan struct{}
}

// shutdown aborts the requests that remain when ctx ends. Stop accepting work first, but keep reading the peers'
// responses.
func shutdown(ctx context.Context, lists ...list) error {
	errs := make([]error, len(lists))
	var wg sync.WaitGroup
	for i, l := range lists {
		wg.Go(func() { // in parallel, or the second list accepts requests while the first drains
			errs[i] = l.Shutdown(ctx)
			<-l.Done() // every callback has returned
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// newTickedList returns a list whose requests time out after so many calls of tick, however long those take. Call tick
// where you tick Raft, and a paused process times nothing out when it resumes. Timeout callbacks run inside tick. Give
// a Wait the Timeout option too, or the deadline of its ctx replaces the ticks.
func newTickedList(ticks int) (list *waitlist.WaitingList[uint64], tick func()) {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	list = waitlist.New[uint64](waitlist.Options{Clock: clock, Timeout: time.Duration(ticks) * time.Second})
	return list, func() { clock.Advance(time.Second) }
}
