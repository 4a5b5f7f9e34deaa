package fanout

import (
	"context"
	"sync"
	"time"
)

// rpcContext is the context of one RPC. Its cancellation is that of a standard context, so that context.Cause works and
// derived contexts need no goroutine, even behind a WithValue. That context is built when Done is first called.
type rpcContext struct {
	scope   *scope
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
	return c.scope.deadline, !c.scope.deadline.IsZero()
}

func (c *rpcContext) Done() <-chan struct{} { return c.build().Done() }

func (c *rpcContext) Err() error {
	c.mu.Lock()
	untouched := c.inner == nil
	c.mu.Unlock()
	if untouched && !c.scope.expired() {
		return nil
	}
	return c.build().Err()
}

// Value returns the caller's values, except for the private key by which package context finds a cancelable context.
// That is the only key for which alreadyCanceled has a value.
func (c *rpcContext) Value(key any) any {
	if key == (attemptKey{}) {
		return c.attempt
	}
	if alreadyCanceled.Value(key) != nil {
		return c.build().Value(key)
	}
	return c.scope.caller.Value(key)
}

// String keeps fmt from reading the fields without the lock.
func (c *rpcContext) String() string { return "fanout.rpcContext" }

func (c *rpcContext) build() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil {
		c.inner, c.cancelInner = context.WithCancelCause(c.scope.parent())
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
