// Package inorder runs functions one at a time, first in first out, on a goroutine that exists only
// while there is work.
package inorder

import (
	"sync"

	"github.com/waitlist-go/waitlist/internal/fifo"
	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/stack"
)

// Queue is safe for concurrent use. The zero value is empty.
type Queue struct {
	mu      sync.Mutex
	runs    fifo.Queue[func()]
	serving bool // a goroutine is in serve; true if runs is not empty

	// taken holds the functions that come before runs. Only the goroutine in serve uses it, so that
	// goroutine locks mu once for a burst, and not once for each function.
	taken fifo.Queue[func()]
}

var runPool fifo.Pool[func()]

// Submit queues run, and never blocks.
func (q *Queue) Submit(run func()) {
	if run == nil {
		panic("waitlist: InOrder: nil run")
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	*q.runs.Push(&runPool) = run
	if !q.serving {
		q.serving = true
		go q.serve()
	}
}

// next returns the next function. If there is none, next returns nil, and the caller must stop
// serving.
func (q *Queue) next() (run func()) {
	if q.taken.Empty() && !q.takeAll() {
		return nil
	}
	q.taken.Pop(&runPool, &run)
	return run
}

// takeAll moves the submitted functions to taken, and reports whether there were any.
func (q *Queue) takeAll() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken, q.runs = q.runs, fifo.Queue[func()]{}
	q.serving = !q.taken.Empty()
	return q.serving
}

// serve runs the queued functions until the queue is empty. If a function calls Goexit, a new
// goroutine continues with the queue. If a function panics, no goroutine continues, because a later
// function must not take effect if an earlier one did not.
func (q *Queue) serve() {
	// A queue that is often empty starts a goroutine for almost every function. Only one goroutine
	// serves each queue at a time, so it can afford a stack with room for a typical callback.
	stack.GrowTo8KiB()
	guard.Each(func(value any) bool {
		if value == nil {
			go q.serve()
		}
		return false
	}, func() {
		for run := q.next(); run != nil; run = q.next() {
			run()
		}
	})
}
