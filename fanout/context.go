package fanout

import (
	"context"
	"sync"
	"time"
)

// scope is what the contexts of one call's RPCs share: the caller's values, a deadline, and one timer for it.
type scope struct {
	caller   context.Context
	deadline time.Time // on the system clock; zero if there is none

	once   sync.Once
	shared context.Context
	stop   context.CancelFunc
}

func (s *scope) context() context.Context {
	s.once.Do(func() {
		s.shared = context.WithoutCancel(s.caller)
		if !s.deadline.IsZero() {
			s.shared, s.stop = context.WithDeadline(s.shared, s.deadline)
		}
	})
	return s.shared
}

func (s *scope) expired() bool { return !s.deadline.IsZero() && time.Until(s.deadline) <= 0 }

// close frees the timer. The context of every RPC must have been canceled.
func (s *scope) close() {
	if s.stop != nil {
		s.stop()
	}
}

// rpcContext is the context of one RPC. It delegates to a standard context, so that context.Cause works and derived
// contexts need no goroutine. That one is built on first use, by the RPC's goroutine rather than the caller's.
type rpcContext struct {
	scope *scope

	mu          sync.Mutex
	cause       error // of the first cancel
	inner       context.Context
	cancelInner context.CancelCauseFunc
}

func (c *rpcContext) Deadline() (time.Time, bool) {
	return c.scope.deadline, !c.scope.deadline.IsZero()
}
func (c *rpcContext) Done() <-chan struct{} { return c.get().Done() }
func (c *rpcContext) Value(key any) any     { return c.get().Value(key) }

func (c *rpcContext) Err() error {
	c.mu.Lock()
	built, canceled := c.inner != nil, c.cause != nil
	c.mu.Unlock()
	switch {
	case !built && canceled:
		return context.Canceled
	case !built && !c.scope.expired():
		return nil
	}
	return c.get().Err()
}

// String keeps fmt from reading the fields without the lock.
func (c *rpcContext) String() string { return "fanout.rpcContext" }

func (c *rpcContext) get() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.inner != nil:
	case c.cause == nil:
		c.inner, c.cancelInner = context.WithCancelCause(c.scope.context())
	default: // the scope may be closed
		c.inner, c.cancelInner = context.WithCancelCause(context.WithoutCancel(c.scope.caller))
		c.cancelInner(c.cause)
	}
	return c.inner
}

// cancel ends the context. It returns the cause of an earlier cancel, or nil.
func (c *rpcContext) cancel(cause error) (earlier error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cause != nil {
		return c.cause
	}
	c.cause = cause
	if c.inner != nil {
		c.cancelInner(cause)
	}
	return nil
}
