package wire

import (
	"errors"
	"sync"
)

// OutboxBytes is how much may wait for one connection, in bytes of memory. It has
// room for the replies to all the writes of a few frames, however small they are.
const OutboxBytes = 16 << 20

var ErrQueueFull = errors.New("too much waits for this peer already")

// An Outbox is a send queue that never blocks and is bounded in bytes. A list's callbacks run on the goroutine that
// reads a peer's acks, so if they wrote to a socket, one slow client would delay every ack.
type Outbox[T weighed] struct {
	frame func(buf []byte, items []T) (frame []byte, taken int)
	Ready Signal

	mu    sync.Mutex
	limit int // bytes
	items []T
	bytes int // Invariant: the weight of all items, at most limit
}

// weighed is an item that knows how many bytes of memory it holds.
type weighed interface{ Weight() int }

// A client gets its replies even if one frame holds as many writes as it can: the
// shortest takes three bytes.
const _ = uint(OutboxBytes - ReplyBytes*MaxFrame/3)

func NewOutbox[T weighed](limit int, frame func([]byte, []T) ([]byte, int)) *Outbox[T] {
	return &Outbox[T]{limit: limit, frame: frame, Ready: make(chan struct{}, 1)}
}

// Put queues items in their order until one does not fit, and returns that one
// and those after it. They are not queued.
func (b *Outbox[T]) Put(items ...T) (rejected []T) {
	b.mu.Lock()
	n := 0
	for ; n < len(items); n++ {
		w := items[n].Weight()
		if w > b.limit-b.bytes {
			break
		}
		b.bytes += w
	}
	b.items = append(b.items, items[:n]...)
	b.mu.Unlock()
	b.Ready.Notify()
	return items[n:]
}

func (b *Outbox[T]) Next(buf []byte) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.items) == 0 {
		return buf
	}
	buf, n := b.frame(buf, b.items)
	for _, item := range b.items[:n] {
		b.bytes -= item.Weight()
	}
	clear(b.items[:n])
	if b.items = b.items[n:]; len(b.items) == 0 {
		b.items = nil
	}
	return buf
}

// Clear drops what is queued.
func (b *Outbox[T]) Clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.items, b.bytes = nil, 0
}

func (b *Outbox[T]) Wake() <-chan struct{} { return b.Ready }

// Len returns the number of queued items.
func (b *Outbox[T]) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}

// SetLimit changes the limit for later items.
func (b *Outbox[T]) SetLimit(bytes int) {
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
