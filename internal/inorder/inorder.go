// Package inorder runs functions one at a time, first in first out, on a goroutine that exists only
// while there is work.
package inorder

import (
	"sync"

	"github.com/waitlist-go/waitlist/internal/fifo"
	"github.com/waitlist-go/waitlist/internal/guard"
)

// Queue is safe for concurrent use. The zero value is empty.
type Queue struct {
	mu      sync.Mutex
	runs    fifo.Queue[func()]
	serving bool // a goroutine is in serve; true if runs is not empty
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

func (q *Queue) next() (run func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.serving = !q.runs.Empty()
	if q.serving {
		q.runs.Pop(&runPool, &run)
	}
	return run
}

// serve runs the queued functions until the queue is empty. If a function calls Goexit, a new
// goroutine continues with the queue. If a function panics, no goroutine continues, because a later
// function must not take effect if an earlier one did not.
func (q *Queue) serve() {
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
