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
		if r.connect(ctx).Worked {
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

// connect dials, and serves the connection. A failure is reported as soon as it is known, because
// a call of the user's code that hangs, such as the sync of a disk, keeps connect from returning.
func (r *runner) connect(running context.Context) link.Ending {
	ctx, end := context.WithCancelCause(running)
	defer end(nil)
	var once sync.Once
	failDial := func(cause error) {
		once.Do(func() {
			end(cause) // unless the Run was canceled, which is the better reason
			if cause := context.Cause(ctx); cause != errShutDown {
				r.report(running, r.status.health.DialFailed(time.Now(), cause), nil)
			}
		})
	}
	s, err := r.dialInTime(ctx, failDial)
	switch {
	case err != nil:
		failDial(fmt.Errorf("dial: %w", err))
	case ctx.Err() != nil: // the dial has succeeded too late
		s.close()
	default:
		c := connection{runner: r, stream: s, ctx: ctx, end: end}
		return c.serve(running)
	}
	return link.Ending{}
}

// dialInTime dials, and calls fail if the timeout passes or the list is done meanwhile.
func (r *runner) dialInTime(ctx context.Context, fail func(error)) (stream, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	returned := make(chan struct{})
	defer close(returned)
	watcher.Go(func() {
		select {
		case <-time.After(r.timeout):
			fail(fmt.Errorf("dial: timed out after %v", r.timeout))
		case <-r.listDone:
			fail(errShutDown)
		case <-returned:
		}
	})
	return r.dial(ctx)
}

// report publishes that a dial or a connection has ended. It logs lines, and then the end itself,
// unless that end only means that the Run is stopping.
func (r *runner) report(running context.Context, end link.Ending, lines []link.Line) {
	r.status.publish()
	if end.Cause != errShutDown && running.Err() == nil {
		lines = append(lines, r.status.health.ReportEnd(time.Now(), end, isClosed(r.listDone))...)
	}
	r.status.log(running, lines...)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
