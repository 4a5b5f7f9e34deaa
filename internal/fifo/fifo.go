// Package fifo is a first-in first-out queue in pooled blocks. It never copies its elements to
// grow, and an empty queue holds no memory.
package fifo

import "sync"

// Queue is not safe for concurrent use. The zero value is empty.
type Queue[T any] struct{ head, tail *block[T] }

// Pool recycles the blocks of any number of queues. The zero value is ready to use.
type Pool[T any] struct{ blocks sync.Pool }

type block[T any] struct {
	prev, next *block[T]
	start, end int
	items      [60]T // with pointer-sized elements, a block fills a size class of the allocator
}

// Empty reports whether the queue has no elements.
func (q *Queue[T]) Empty() bool { return q.head == nil }

// Push appends a zero element for the caller to fill in.
func (q *Queue[T]) Push(pool *Pool[T]) *T {
	b := q.tail
	if b == nil || b.end == len(b.items) {
		if b, _ = pool.blocks.Get().(*block[T]); b == nil {
			b = new(block[T])
		}
		if q.tail == nil {
			q.head = b
		} else {
			b.prev, q.tail.next = q.tail, b
		}
		q.tail = b
	}
	b.end++
	return &b.items[b.end-1]
}

// Pop moves the first element to into. The queue must not be empty.
func (q *Queue[T]) Pop(pool *Pool[T], into *T) {
	b := q.head
	var zero T
	*into = b.items[b.start]
	b.items[b.start] = zero
	b.start++
	if b.start < b.end {
		return
	}
	q.head = b.next
	if q.head == nil {
		q.tail = nil
	} else {
		q.head.prev = nil
	}
	b.next, b.start, b.end = nil, 0, 0
	pool.blocks.Put(b)
}

// Backward yields the elements, the newest first.
func (q *Queue[T]) Backward(yield func(*T) bool) {
	for b := q.tail; b != nil; b = b.prev {
		for i := b.end - 1; i >= b.start; i-- {
			if !yield(&b.items[i]) {
				return
			}
		}
	}
}
