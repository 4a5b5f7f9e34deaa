package baselines

import (
	"context"
	"sync"
)

// Blocking is a hand-written table for callers that block. The caller's context is the only
// timeout, so it never reads the clock. Entries and their channels are reused.
type Blocking struct {
	free   sync.Pool
	shards [numShards]struct {
		mu      sync.Mutex
		pending map[uint64]*blockingEntry
		_       padding
	}
}

type blockingEntry struct {
	acked uint32
	done  chan struct{}
}

// NewBlocking returns an empty table.
func NewBlocking() *Blocking {
	b := new(Blocking)
	b.free.New = func() any { return &blockingEntry{done: make(chan struct{}, 1)} }
	for i := range b.shards {
		b.shards[i].pending = make(map[uint64]*blockingEntry)
	}
	return b
}

// Wait parks a request, calls send, and blocks until the request succeeds or ctx ends.
func (b *Blocking) Wait(ctx context.Context, key uint64, send func() error) error {
	s, e := &b.shards[shardOf(key)], b.free.Get().(*blockingEntry)
	e.acked = 0
	s.mu.Lock()
	s.pending[key] = e
	s.mu.Unlock()
	err := send()
	if err == nil {
		select {
		case <-e.done:
			b.free.Put(e)
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	s.mu.Lock()
	delete(s.pending, key) // e is not reused: an Ack may be about to signal it
	s.mu.Unlock()
	return err
}

// Ack counts a peer's ack.
func (b *Blocking) Ack(key, peer uint64) {
	s := &b.shards[shardOf(key)]
	s.mu.Lock()
	e := s.pending[key]
	if e != nil {
		e.acked |= 1 << peer
	}
	if e == nil || !isMajority(e.acked) {
		s.mu.Unlock()
		return
	}
	delete(s.pending, key)
	s.mu.Unlock()
	e.done <- struct{}{}
}
