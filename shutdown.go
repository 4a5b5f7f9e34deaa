package waitlist

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
)

// closing tracks a shutdown, which has three stages. First, all shards reject new requests. The
// list is drained once all shards are empty. The list is done once, in addition, every call has
// returned and every hold has been released. test/spec/closing.pml models the stages.
type closing struct {
	holds     atomic.Int64 // see hold; negative once the list is done
	undrained atomic.Int32 // shards that are open or not empty

	mu sync.Mutex
	// idleShards is the number of shards that were found idle after the list was drained. Those
	// shards stay idle, so checkDone does not visit them again.
	idleShards    int32
	drained, done latch
}

// latch is a one-time event whose channel is made on demand.
type latch struct {
	set bool
	ch  chan struct{}
}

func (e *latch) setLocked() {
	e.set = true
	if e.ch != nil {
		close(e.ch)
	}
}

func (c *closing) channel(e *latch) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.ch == nil {
		e.ch = make(chan struct{})
		if e.set {
			close(e.ch)
		}
	}
	return e.ch
}

func (eng *engine[K]) done() <-chan struct{} { return eng.closing.channel(&eng.closing.done) }

func (eng *engine[K]) shutdown(ctx context.Context) error {
	eng.rejectNew()
	select {
	case <-eng.closing.channel(&eng.closing.drained):
		return nil
	case <-ctx.Done():
	}
	if n := eng.endAll(EndClosed, ErrClosed); n > 0 {
		return fmt.Errorf("waitlist: shutdown gave back %d parked: %w", n, contextError(ctx))
	}
	return nil
}

func (eng *engine[K]) close() error {
	eng.rejectNew()
	eng.endAll(EndClosed, ErrClosed)
	return nil
}

// rejectNew closes all shards and drops retained outcomes. It locks all shards at once, so that no
// request is admitted after another was rejected.
func (eng *engine[K]) rejectNew() {
	b := batch[K]{engine: eng}
	for _, s := range eng.shards {
		s.mu.Lock()
	}
	for _, s := range eng.shards {
		if !s.closed.Swap(true) && s.entries.Len() == 0 {
			b.drained++
		}
		for ref, e := range s.entries.All() {
			if s.retained == 0 { // no outcome is left to drop, so skip the rest of the scan
				break
			}
			if e.state() == retained {
				s.removeLocked(&b, ref, e)
			}
		}
		s.compactAndUnlock()
	}
	b.finish()
}

// shardsDrained counts n shards that have become closed and empty. No lock may be held.
func (eng *engine[K]) shardsDrained(n int32) {
	c := &eng.closing
	if c.undrained.Add(-n) > 0 {
		return
	}
	defer func() { // the clock may panic
		c.mu.Lock()
		c.drained.setLocked()
		c.mu.Unlock()
		eng.checkDone()
	}()
	eng.timer.Stop()
}

// hold keeps Done open until release is called. If the list is already done, hold reports false,
// and the caller need not call release.
func (eng *engine[K]) hold() bool { return eng.closing.holds.Add(1) > 0 }

func (eng *engine[K]) release() {
	eng.closing.holds.Add(-1)
	eng.checkDone()
}

// checkDone closes Done if the shutdown is complete. It is called after each step that may have
// been the last one.
func (eng *engine[K]) checkDone() {
	c := &eng.closing
	if c.undrained.Load() > 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// The timer must be stopped, and a last firing must have begun, since fire may call the clock.
	if !c.drained.set || eng.timer.Firing() {
		return
	}
	for int(c.idleShards) < len(eng.shards) && eng.shards[c.idleShards].idle() {
		c.idleShards++
	}
	// The swap fails while there is a hold. Once it has succeeded, every later hold fails.
	if int(c.idleShards) == len(eng.shards) && c.holds.CompareAndSwap(0, math.MinInt64) {
		c.done.setLocked()
	}
}

// idle reports whether every call that was claimed in the shard has returned.
func (s *shard[K]) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls == s.returned.Load()
}
