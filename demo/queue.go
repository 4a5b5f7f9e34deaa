package main

import (
	"errors"
	"sync"
)

// boxBytes is how much may wait for one connection, in bytes of memory. It has
// room for the answers to all the writes of a few frames, however small they are.
const boxBytes = 16 << 20

var errQueueFull = errors.New("too much waits for this peer already")

// An outbox is a queue that never makes its producer wait. Callbacks of a
// waiting list run on the goroutine that ended the entry, here mostly the one
// that reads a peer's acks. If a callback wrote to a socket itself, a single
// slow client would hold up every ack behind it. So callbacks put, and the
// connection's own pump takes, as many at a time as have come meanwhile.
//
// What waits is bounded in bytes, as the other side may be dead or may not read.
// What does not fit is given back to the producer, who has to deal with it.
type outbox[T weighed] struct {
	frame func(buf []byte, items []T) (frame []byte, taken int)
	ready Signal // of one: something was put since the pump last looked

	mu    sync.Mutex
	limit int // bytes
	items []T
	bytes int // Invariant: the weight of all items, at most limit
}

// weighed is an item that knows how many bytes of memory it holds.
type weighed interface{ weight() int }

// A client gets its answers even if one frame holds as many writes as it can: the
// shortest takes three bytes.
const _ = uint(boxBytes - answerBytes*maxFrame/3)

func newOutbox[T weighed](limit int, frame func([]byte, []T) ([]byte, int)) *outbox[T] {
	return &outbox[T]{limit: limit, frame: frame, ready: make(chan struct{}, 1)}
}

// put queues items in their order until one does not fit, and returns that one
// and those after it. They are not queued.
func (b *outbox[T]) put(items ...T) (refused []T) {
	b.mu.Lock()
	n := 0
	for ; n < len(items); n++ {
		w := items[n].weight()
		if w > b.limit-b.bytes {
			break
		}
		b.bytes += w
	}
	b.items = append(b.items, items[:n]...)
	b.mu.Unlock()
	b.ready.Notify()
	return items[n:]
}

func (b *outbox[T]) next(buf []byte) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.items) == 0 {
		return buf
	}
	buf, n := b.frame(buf, b.items)
	for _, item := range b.items[:n] {
		b.bytes -= item.weight()
	}
	clear(b.items[:n])
	if b.items = b.items[n:]; len(b.items) == 0 {
		b.items = nil
	}
	return buf
}

// clear drops what is queued.
func (b *outbox[T]) clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items, b.bytes = nil, 0
}

func (b *outbox[T]) wake() <-chan struct{} { return b.ready }

// Len returns the number of queued items.
func (b *outbox[T]) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}

// SetLimit changes the limit for later items.
func (b *outbox[T]) SetLimit(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = bytes
}

// A Signal wakes one goroutine. Make it with a buffer of 1.
type Signal chan struct{}

// Notify never blocks. Notifications that have not been received yet are merged.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}
