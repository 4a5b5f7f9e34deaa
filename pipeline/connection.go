package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// errShutDown ends a connection or a dial, and is not a failure.
var errShutDown = errors.New("pipeline: the list has shut down")

// errReceiverExited ends a connection that has lost its reader, as after t.FailNow in a callback.
var errReceiverExited = errors.New("receive: Recv or a callback panicked or called runtime.Goexit")

// lastWords is how long Recv gets for each further response, once Send has found the connection
// broken.
const lastWords = 250 * time.Millisecond

// A stream is the part of a connection that knows what it carries: messages for Run, or a log for
// RunLog. One goroutine calls send, another calls receive, and a third calls the rest.
type stream interface {
	// send waits for something to send, and sends it. It reports false if ctx has ended. It also
	// reports false once nothing more will come and the peer has responded to everything, since
	// closing sooner would lose what is still buffered.
	send(ctx context.Context) (more bool, err error)
	// receive reads one frame.
	receive() error
	// close makes send and receive return.
	close()

	traffic() link.Traffic
	backlog() sendq.Backlog
	// shedder returns nil if the stream has no MaxQueueTime.
	shedder() *shedder
	// learner reports whether the peer is sent a log without being in its quorum.
	learner() bool
	// unconfirmed describes what the peer has not responded to.
	unconfirmed() string
}

// connection serves one stream on three goroutines:
//
//	send     sends, on the goroutine of Run
//	receive  receives
//	watch    enforces the time limits, and closes the stream, since the other two may be blocked
//
// Whichever finds a reason to stop calls end, and the first reason counts. They share only ctx and
// the stream.
type connection struct {
	*runner
	stream stream
	ctx    context.Context
	end    context.CancelCauseFunc
	lag    link.LagDetector // used only by watch
}

// serve returns when ctx has ended, and all calls of the stream have returned. running is the
// context of the whole Run.
func (c *connection) serve(running context.Context) (how link.Ending) {
	c.status.health.Opened(time.Now())
	c.status.publishOpen(c.stream.traffic)
	var others sync.WaitGroup
	defer others.Wait()
	defer c.end(nil) // in case of a panic
	others.Go(func() {
		defer c.end(errReceiverExited) // counts only if receive does not return
		c.end(c.receive())
	})
	others.Go(func() {
		defer c.stream.close()
		c.end(c.watch())
		var lines []link.Line
		how, lines = c.status.health.Closed(time.Now(), c.sample(), context.Cause(c.ctx))
		c.report(running, how, lines) // before Close, which may be slow
	})
	c.end(c.send())
	others.Wait()
	return how
}

func (c *connection) sample() link.Sample {
	s := c.lag.Tick(c.stream.traffic(), c.stream.backlog())
	s.Learner = c.stream.learner()
	return s
}

// send, receive and watch return why the connection must end, or nil if it has.
func (c *connection) send() error {
	for {
		more, err := c.stream.send(c.ctx)
		if err != nil {
			if isBroken(err) {
				c.awaitLastWords()
			}
			return err
		}
		if !more {
			break
		}
		// Callers that are ready fill the next batch, which saves writes and wake-ups.
		runtime.Gosched()
	}
	if c.ctx.Err() == nil && await(c.ctx, c.listDone) {
		return errShutDown
	}
	return nil
}

// isBroken reports whether an error of Send comes from the transport, and not from a message.
func isBroken(err error) bool {
	var ofNetwork net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.As(err, &ofNetwork)
}

// awaitLastWords lets Recv read what the peer sent before it hung up: responses, and perhaps its
// reason. Closing a socket would discard those, and a gRPC stream tells its status only to Recv,
// and only while ctx is live.
func (c *connection) awaitLastWords() {
	for {
		before := c.stream.traffic().Answered
		if !await(c.ctx, time.After(lastWords)) || c.stream.traffic().Answered == before {
			return
		}
	}
}

func (c *connection) receive() error {
	for c.ctx.Err() == nil {
		if err := c.stream.receive(); err != nil {
			return fmt.Errorf("receive: %w", err)
		}
	}
	return nil
}

func (c *connection) watch() error {
	stall := link.NewStallDetector(c.timeout)
	stallTicks, checks := time.Tick(stall.Interval), time.Tick(link.CheckInterval)
	var queueTicks, drainEnds <-chan time.Time
	var resumed <-chan struct{} // takes the place of queueTicks while the connection is idle
	shedder := c.stream.shedder()
	if shedder != nil {
		queueTicks = time.Tick(shedder.queue.interval)
	}
	for listDone := c.listDone; ; {
		select {
		case <-stallTicks:
			if stall.Tick(c.stream.traffic()) {
				return fmt.Errorf("%w for %v", link.ErrStalled, c.timeout)
			}
		case <-queueTicks:
			c.lag.Note(shedder.tick())
			if shedder.idle() {
				queueTicks, resumed = nil, shedder.resumed
			}
		case <-resumed:
			queueTicks, resumed = time.Tick(shedder.queue.interval), nil
		case <-checks:
			lines := c.status.health.Check(time.Now(), c.sample())
			c.status.publishOpen(c.stream.traffic)
			c.status.log(c.ctx, lines...)
		case <-listDone:
			listDone, drainEnds = nil, time.After(c.timeout)
		case <-drainEnds:
			return fmt.Errorf("shutdown: after %v, the peer may still lack %s", c.timeout, c.stream.unconfirmed())
		case <-c.ctx.Done():
			return nil
		}
	}
}

// await reports whether c delivers before ctx ends.
func await[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// signal puts a signal into c, unless c has one already.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
