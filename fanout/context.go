package fanout

import (
	"context"
	"sync"
	"time"
)

// rpcParent is what the contexts of one call's RPCs share: the caller's values, and a deadline with one timer.
type rpcParent struct {
	values   context.Context // the caller's
	deadline time.Time       // on the system clock; zero if there is none

	once  sync.Once
	timed context.Context
	stop  context.CancelFunc
}

// get returns a context without values that ends at the deadline. The first call starts the timer.
func (p *rpcParent) get() context.Context {
	if p.deadline.IsZero() {
		return context.Background()
	}
	p.once.Do(func() { p.timed, p.stop = context.WithDeadline(context.Background(), p.deadline) })
	return p.timed
}

// limit moves the deadline to at, if that is earlier.
func (p *rpcParent) limit(at time.Time) {
	if p.deadline.IsZero() || at.Before(p.deadline) {
		p.deadline = at
	}
}

func (p *rpcParent) expired() bool { return !p.deadline.IsZero() && time.Until(p.deadline) <= 0 }

// close frees the timer. The context of every RPC must have been canceled.
func (p *rpcParent) close() {
	if p.stop != nil {
		p.stop()
	}
}

// rpcContext is the context of one RPC. Its cancellation is that of a standard context, so that context.Cause works and
// derived contexts need no goroutine, even behind a WithValue. That context is built when Done is first called.
type rpcContext struct {
	parent  *rpcParent
	attempt Attempt

	mu          sync.Mutex
	canceled    bool
	inner       context.Context // has none of the caller's values
	cancelInner context.CancelCauseFunc
}

// alreadyCanceled is shared by the RPCs that are canceled without a special cause before they call Done.
var alreadyCanceled = canceledWith(context.Canceled)

func canceledWith(cause error) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(cause)
	return ctx
}

func (c *rpcContext) Deadline() (time.Time, bool) {
	return c.parent.deadline, !c.parent.deadline.IsZero()
}

func (c *rpcContext) Done() <-chan struct{} { return c.build().Done() }

func (c *rpcContext) Err() error {
	c.mu.Lock()
	untouched := c.inner == nil
	c.mu.Unlock()
	if untouched && !c.parent.expired() {
		return nil
	}
	return c.build().Err()
}

// Value returns the caller's values. What any cancelable context has a value for, such as its cause, is the RPC's own.
func (c *rpcContext) Value(key any) any {
	if key == (attemptKey{}) {
		return c.attempt
	}
	if alreadyCanceled.Value(key) != nil {
		return c.build().Value(key)
	}
	return c.parent.values.Value(key)
}

// String keeps fmt from reading the fields without the lock.
func (c *rpcContext) String() string { return "fanout.rpcContext" }

func (c *rpcContext) build() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil {
		c.inner, c.cancelInner = context.WithCancelCause(c.parent.get())
	}
	return c.inner
}

// cancel ends the context, and reports whether it had been canceled before.
func (c *rpcContext) cancel(cause error) (already bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.canceled:
		return true
	case c.inner != nil:
		c.cancelInner(cause)
	case cause == context.Canceled:
		c.inner = alreadyCanceled
	default:
		c.inner = canceledWith(cause)
	}
	c.canceled = true
	return false
}
