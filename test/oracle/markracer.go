package oracle

import (
	"math"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// watermarkRacer also checks the order of completions. Only one callback runs at a time, and never after that of a
// higher index, unless its request was parked later.
type watermarkRacer struct {
	*racer[int64]

	mu    sync.Mutex
	under *waiter[int64] // what is being called
	last  int64          // the highest index that was
}

func newWatermarkRacer(s setup) *watermarkRacer {
	r := &watermarkRacer{racer: newRacer[int64](s), last: math.MinInt64}
	r.witness = r
	r.uncounted, r.exactLen = true, true // nor do an Ack, and an Add of what is reached
	return r
}

func (w *watermarkRacer) called(r *waiter[int64], out waitlist.Outcome[int64]) {
	w.racer.called(r, out)
	if out.End != waitlist.EndReached || w.executor == queued || !r.accepted.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.under != nil {
		w.failf("index %d is called while %d is", out.Key, w.under.key)
	}
	if out.Key < w.last {
		w.failf("index %d is called after %d", out.Key, w.last)
	}
	w.under, w.last = r, out.Key
}

func (w *watermarkRacer) returning(r *waiter[int64]) {
	w.racer.returning(r)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.under == r {
		w.under = nil
	}
}
