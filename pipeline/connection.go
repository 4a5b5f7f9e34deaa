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

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

var (
	errShutDown = errors.New("pipeline: the list has shut down") // ends a connection or a dial, and is not a failure
	errStalled  = errors.New("no response")
)

// lastWords is how long Recv gets for each further response, once Send has found the connection broken.
const lastWords = 250 * time.Millisecond

// connection serves one Conn on three goroutines:
//
//	send     moves messages from the outbox to Send as the window allows, on the goroutine of Run
//	receive  calls Recv
//	watch    enforces the time limits, and calls Close, since the other two may be blocked
//
// Whichever finds a reason to stop calls end, and the first reason counts. They share only ctx, outbox and window.
type connection[M any] struct {
	*runner[M]
	conn   Conn[M]
	ctx    context.Context
	end    context.CancelCauseFunc
	outbox seam.Outbox
	window *window
	lag    lagDetector // used only by watch
}

// serve returns when ctx has ended, and all calls of the Conn have returned.
func (c *connection[M]) serve() (how ending) {
	c.status.health.opened(time.Now())
	c.status.publishOpen(c.window.traffic)
	var lines []line
	var others sync.WaitGroup
	defer others.Wait()
	defer c.end(nil) // in case of a panic
	others.Go(func() { c.end(c.receive()) })
	others.Go(func() {
		defer c.conn.Close()
		c.end(c.watch())
		how, lines = c.status.health.closed(time.Now(), c.sample(), context.Cause(c.ctx))
		c.status.publish() // before Close, which may be slow
	})
	c.end(c.send())
	others.Wait()
	c.status.log(c.ctx, lines...)
	return how
}

func (c *connection[M]) sample() sample { return c.lag.tick(c.window.traffic(), c.outbox.Backlog()) }

// send, receive and watch return why the connection must end, or nil if it has.
func (c *connection[M]) send() error {
	for {
		room := c.window.awaitRoom(c.ctx)
		if room == 0 {
			return nil
		}
		batch := seam.NextBatch[M](c.ctx, c.outbox, room)
		if batch == nil {
			return c.drain()
		}
		c.window.beginSend(len(batch))
		if err := c.conn.Send(batch); err != nil {
			if isBroken(err) {
				c.awaitLastWords()
			}
			return fmt.Errorf("send: %w", err)
		}
		c.window.endSend()
		runtime.Gosched() // callers that are ready fill the next batch, which saves writes and wake-ups
	}
}

// isBroken reports whether an error of Send comes from the transport, and not from a message.
func isBroken(err error) bool {
	var ofNetwork net.Error
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.As(err, &ofNetwork)
}

// awaitLastWords lets Recv read what the peer sent before it hung up: responses, and perhaps its reason. Closing a socket
// would discard those, and a gRPC stream tells its status only to Recv, and only while ctx is live.
func (c *connection[M]) awaitLastWords() {
	for {
		before := c.window.traffic().answered
		if !await(c.ctx, time.After(lastWords)) || c.window.traffic().answered == before {
			return
		}
	}
}

// drain waits until the peer has responded to all, and the list is done. Closing sooner would lose what is still buffered.
func (c *connection[M]) drain() error {
	if c.window.awaitEmpty(c.ctx) && await(c.ctx, c.listDone) {
		return errShutDown
	}
	return nil
}

func (c *connection[M]) receive() error {
	for c.ctx.Err() == nil {
		answered, err := c.conn.Recv()
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		c.window.received(answered)
	}
	return nil
}

func (c *connection[M]) watch() error {
	timeout := c.opts.Timeout
	stall := newStallDetector(timeout)
	stallTicks, checks := time.Tick(stall.interval), time.Tick(checkInterval)
	var (
		queue                 *queueTimer
		queueTicks, drainEnds <-chan time.Time
	)
	if limit := c.opts.MaxQueueTime; limit != 0 && limit != waitlist.Forever {
		queue = newQueueTimer(limit, c.outbox.Backlog().Last)
		queueTicks = time.Tick(queue.interval)
	}
	for listDone := c.listDone; ; {
		select {
		case <-stallTicks:
			if stall.tick(c.window.traffic()) {
				return fmt.Errorf("%w for %v", errStalled, timeout)
			}
		case <-queueTicks:
			backlog := c.outbox.Backlog()
			if c.outbox.Shed(queue.tick(backlog.Last)) {
				c.lag.note(late)
			} else if backlog.Reaches(queue.halfDue()) {
				c.lag.note(queuing)
			}
		case <-checks:
			lines := c.status.health.check(time.Now(), c.sample())
			c.status.publishOpen(c.window.traffic)
			c.status.log(c.ctx, lines...)
		case <-listDone:
			listDone, drainEnds = nil, time.After(timeout)
		case <-drainEnds:
			return fmt.Errorf("shutdown: after %v, the peer may still lack %d or more messages", timeout, c.window.traffic().inFlight())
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
