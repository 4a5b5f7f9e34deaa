package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// runner dials one connection after another, for a Run or a RunLog.
type runner struct {
	timeout  time.Duration
	dial     func(context.Context) (stream, error)
	listDone <-chan struct{}
	status   *status
}

// timeoutFor returns the Timeout option, or else its default for a list with that timeout.
func timeoutFor(option, ofList time.Duration) time.Duration {
	if ofList == waitlist.Forever {
		return cmp.Or(option, time.Minute)
	}
	return cmp.Or(option, max(ofList, 10*time.Second))
}

// run returns nil once the list is done, or the cause of ctx.
func (r *runner) run(ctx context.Context) error {
	for backoff := minBackoff; ctx.Err() == nil && !isClosed(r.listDone); backoff = min(2*backoff, maxBackoff) {
		end := r.connect(ctx)
		if end.Cause == errShutDown || ctx.Err() != nil {
			break
		}
		r.status.log(ctx, r.status.health.ReportEnd(time.Now(), end, isClosed(r.listDone))...)
		if end.Worked {
			backoff = minBackoff
		}
		select {
		case <-time.After(backoff - rand.N(backoff/4)):
		case <-r.listDone:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// connect dials, and serves the connection.
func (r *runner) connect(ctx context.Context) link.Ending {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	s, err := r.dialInTime(ctx, end)
	if err != nil {
		end(fmt.Errorf("dial: %w", err)) // unless it was interrupted, which is the better reason
		how := r.status.health.DialFailed(time.Now(), context.Cause(ctx))
		r.status.publish()
		return how
	}
	c := connection{runner: r, stream: s, ctx: ctx, end: end}
	return c.serve()
}

// dialInTime dials, and calls end if the timeout passes or the list is done meanwhile.
func (r *runner) dialInTime(ctx context.Context, end context.CancelCauseFunc) (stream, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	returned := make(chan struct{})
	defer close(returned)
	watcher.Go(func() {
		select {
		case <-time.After(r.timeout):
			end(fmt.Errorf("dial: timed out after %v", r.timeout))
		case <-r.listDone:
			end(errShutDown)
		case <-returned:
		}
	})
	return r.dial(ctx)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
