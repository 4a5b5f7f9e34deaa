package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"
)

var (
	errShutDown = errors.New("pipeline: the list has shut down") // ends a connection or a dial, and is not a failure
	errStalled  = errors.New("no response")
)

// statusWait is how long Recv gets to find out why Send has met EOF.
const statusWait = 250 * time.Millisecond

// connection serves one Conn on three goroutines:
//
//	send     runs the Outbox loop, on the goroutine of Run
//	receive  calls Recv
//	watch    enforces the timeouts, and calls Close, since the other two may be blocked
//
// Whichever finds a reason to stop calls end, and the first reason counts. They share only ctx and debt.
type connection[M any] struct {
	*runner[M]
	conn  Conn[M]
	ctx   context.Context
	end   context.CancelCauseFunc
	began time.Time
	debt  *debt
}

// serve returns when ctx has ended, and all calls of the Conn have returned.
func (c *connection[M]) serve() {
	var others sync.WaitGroup
	defer others.Wait()
	defer c.end(nil) // in case of a panic
	others.Go(func() { c.end(c.receive()) })
	others.Go(func() {
		defer c.conn.Close()
		c.end(c.watch())
	})
	c.end(c.send())
}

// send, receive and watch return why the connection must end, or nil if it has.
func (c *connection[M]) send() error {
	for batch := range c.outbox(c.ctx) {
		c.debt.beginSend(len(batch))
		if err := c.conn.Send(batch); err != nil {
			if errors.Is(err, io.EOF) { // a gRPC stream tells its status only to Recv, and only while ctx is live
				await(c.ctx, time.After(statusWait))
			}
			return fmt.Errorf("send: %w", err)
		}
		c.debt.endSend()
		runtime.Gosched() // callers that are ready fill the next batch, which saves writes and wake-ups
	}
	return c.drain()
}

// drain waits until the peer has responded to all, and the list is done. Closing sooner would lose what is still buffered.
func (c *connection[M]) drain() error {
	for c.debt.state().unanswered > 0 {
		if !await(c.ctx, c.debt.cleared) {
			return nil
		}
	}
	if !await(c.ctx, c.listDone) {
		return nil
	}
	return errShutDown
}

func (c *connection[M]) receive() error {
	for c.ctx.Err() == nil {
		answered, err := c.conn.Recv()
		if err != nil {
			return fmt.Errorf("receive: %w", err)
		}
		c.debt.received(answered)
	}
	return nil
}

func (c *connection[M]) watch() error {
	stall := newStallDetector(c.timeout)
	ticker := time.NewTicker(stall.interval)
	defer ticker.Stop()
	var drainEnds <-chan time.Time
	for listDone := c.listDone; ; {
		select {
		case <-ticker.C:
			if c.reportIfLasted(); stall.tick(c.debt.state()) {
				return fmt.Errorf("%w for %v", errStalled, c.timeout)
			}
		case <-listDone:
			listDone, drainEnds = nil, time.After(c.timeout)
		case <-drainEnds:
			return fmt.Errorf("shutdown: after %v, the peer may still lack %d or more messages", c.timeout, c.debt.state().unanswered)
		case <-c.ctx.Done():
			return nil
		}
	}
}

// reportIfLasted reports whether the connection has lasted, and if so tells the log.
func (c *connection[M]) reportIfLasted() bool {
	if time.Since(c.began) < lasting {
		return false
	}
	c.log.lasted(c.ctx, c.debt.state().frames > 0)
	return true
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
