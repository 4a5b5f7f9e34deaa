//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/blockingwait/internal/redisclient"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

var (
	errClosed      = errors.New("the connection is closed")
	errNoValue     = errors.New("no value")
	errUnavailable = errors.New("not known whether there is a value")
)

// A client lets many callers wait for Redis keys over a few Pub/Sub connections. If one is lost, its callers read again
// on another, and dials back off. A caller reads from the server that sends its notifications, or replication lag could
// hide a value.
type client struct {
	discovery *redisclient.Discovery
	heartbeat time.Duration
	waits     *waitlist.WaitingList[waitKey]
	slots     []*slot
	missed    atomic.Uint64 // waits that timed out although the value existed

	closing context.Context
	cancel  context.CancelFunc
}

// A waitKey identifies an entry. All callers for one key on one connection share it.
type waitKey struct {
	conn *conn
	key  string
}

// A conn is a Pub/Sub connection and the session of the waits that depend on it.
type conn struct {
	*redisclient.Subscription
	session waitlist.Session
}

// newClient returns a client whose callers read their key again after maxWait, in case a notification was lost.
func newClient(d *redisclient.Discovery, connections int, heartbeat, maxWait time.Duration) *client {
	c := &client{discovery: d, heartbeat: heartbeat}
	c.waits = waitlist.New[waitKey](waitlist.Options{Name: "waits", Timeout: maxWait})
	c.closing, c.cancel = context.WithCancel(context.Background())
	for range connections {
		c.slots = append(c.slots, &slot{client: c, lock: semaphore.NewWeighted(1)})
	}
	return c
}

// dial subscribes at the primary. A notification wakes the callers for its key. Losing the connection wakes all of
// its callers, since they may have missed a notification.
func (c *client) dial(ctx context.Context) (*conn, error) {
	sub, err := redisclient.Subscribe(ctx, c.discovery)
	if err != nil {
		return nil, err
	}
	cn := &conn{Subscription: sub}
	written := func(key string) { c.waits.Complete(waitKey{cn, key}, nil) }
	lost := func(cause error) { cn.session.End(cause) }
	sub.Listen(c.heartbeat, written, lost)
	return cn, nil
}

type result struct {
	value string
	ends  []waitlist.End // how each wait ended; empty if the first read found the value
}

// lastRead is how long get may take beyond its timeout, to read the key once more.
const lastRead = 500 * time.Millisecond

// whyGone returns the cause of ctx, or nil if ctx is live. In an errgroup, the cause may be the
// rejection of another caller. That would make this wait look rejected too, so ctx.Err replaces it.
func whyGone(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, waitlist.ErrNotParked) {
		return ctx.Err()
	}
	return cause
}

// get waits until key has a value. After timeout it returns errNoValue, or errUnavailable if no
// primary responds.
//
// It reads again however a wait ended: the value may be gone after a notification, or present after a timeout.
func (s *slot) get(ctx context.Context, key string, timeout time.Duration) (r result, err error) {
	deadline, timedOut := time.Now().Add(timeout), false
	reads, cancel := context.WithDeadline(ctx, deadline.Add(lastRead))
	defer cancel()
	for {
		left := time.Until(deadline)
		cn, err := s.current(ctx, left+lastRead)
		if err != nil {
			return r, fmt.Errorf("%w: %w", errUnavailable, cmp.Or(whyGone(ctx), err))
		}
		value, found, err := cn.Get(reads, key)
		switch {
		case found:
			if timedOut {
				s.client.missed.Add(1)
			}
			return result{value, r.ends}, nil
		case ctx.Err() != nil:
			return r, whyGone(ctx)
		case err != nil && (left > 0 || cn.Lost()): // even the last read moves on to a new primary
			retry.Sleep(ctx, retry.Interval)
			continue
		case err != nil:
			return r, fmt.Errorf("%w: %w", errUnavailable, err)
		case left <= 0:
			return r, errNoValue
		}

		out := s.client.park(ctx, cn, key, left)
		if out.End != 0 { // zero: the wait was rejected
			r.ends = append(r.ends, out.End)
			timedOut = out.End == waitlist.EndTimedOut || out.End == waitlist.EndCanceled
		}
		if errors.Is(out.Err, waitlist.ErrClosed) {
			return r, out.Err
		}
		if value, ok := out.Value.(string); ok {
			return result{value, r.ends}, nil
		}
	}
}

// park waits for a notification, the loss of the connection or the timeout.
//
// A write that lands before the entry is added wakes no waiter. The first waiter therefore reads
// the key again once it is parked. Later waiters join the entry without reading, because a write
// that lands after that read finds the entry and completes it.
func (c *client) park(ctx context.Context, cn *conn, key string, timeout time.Duration) waitlist.Outcome[waitKey] {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	k := waitKey{cn, key}
	reread := func() error {
		value, found, err := cn.Get(ctx, key)
		if found {
			c.waits.Complete(k, value)
		}
		return err // an error ends the entry for all its waiters
	}
	out, _ := c.waits.Wait(ctx, k, waitlist.External(), reread, waitlist.OrJoin(), waitlist.InSession(&cn.session))
	return out
}

// close ends all waits and closes the connections.
func (c *client) close() {
	c.waits.Close()
	c.cancel()
	for _, s := range c.slots {
		s.close()
	}
	<-c.waits.Done()
}
