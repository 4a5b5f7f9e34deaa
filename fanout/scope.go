package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// scope is what the contexts of one call's RPCs share: the caller's values, a deadline, and one timer for it.
//
// It is also their parent: a context without values that ends at the deadline. One from context.WithDeadline would do,
// but its map of children makes a call to three peers about 15% slower. Only package context sees a scope. It
// learns of the end through AfterFunc and Err, so Done need not close a channel that it returned earlier.
type scope struct {
	caller   context.Context
	deadline time.Time // on the system clock; zero if there is none

	mu       sync.Mutex
	timer    *time.Timer // started by the first call of parent
	fired    atomic.Bool // written under mu
	children []func()    // each ends one
	space    [3]func()
}

// parent returns the parent for the context of an RPC, and starts the timer if needed.
func (s *scope) parent() context.Context {
	if s.deadline.IsZero() {
		return context.Background()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.children == nil {
		s.children = s.space[:0]
		if left := time.Until(s.deadline); left > 0 {
			s.timer = time.AfterFunc(left, s.expire)
		} else {
			s.fired.Store(true)
		}
	}
	return s
}

func (s *scope) expire() {
	s.mu.Lock()
	s.fired.Store(true)
	s.mu.Unlock()
	for _, end := range s.children {
		end()
	}
}

func (s *scope) expired() bool { return !s.deadline.IsZero() && time.Until(s.deadline) <= 0 }

// close frees the timer. The context of every RPC must have been canceled.
func (s *scope) close() {
	if s.timer != nil {
		s.timer.Stop()
	}
}

func (s *scope) Deadline() (time.Time, bool) { return s.deadline, true }
func (s *scope) Value(any) any               { return nil }

// notYet is never closed. Nil would tell package context that a scope cannot end.
var notYet = make(chan struct{})

func (s *scope) Done() <-chan struct{} {
	if s.fired.Load() {
		return alreadyCanceled.Done()
	}
	return notYet
}

func (s *scope) Err() error {
	if s.fired.Load() {
		return context.DeadlineExceeded
	}
	return nil
}

// AfterFunc is how package context registers a child. Ending a child twice is harmless, so stop does nothing.
func (s *scope) AfterFunc(end func()) (stop func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Err() == nil {
		s.children = append(s.children, end)
	} else {
		go end() // the caller holds the child's lock
	}
	return func() bool { return false }
}
