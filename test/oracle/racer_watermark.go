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

	mu      sync.Mutex
	running *request[int64] // the request whose callback is running
	last    int64           // the highest index completed
}

func newWatermarkRacer(s setup) *watermarkRacer {
	r := &watermarkRacer{racer: newRacer[int64](s), last: math.MinInt64}
	r.observer = r
	r.uncounted, r.exactLen = true, true // Ack, and Add of a reached index, return no count
	return r
}

func (w *watermarkRacer) callbackBegins(r *request[int64], out waitlist.Outcome[int64]) {
	w.racer.callbackBegins(r, out)
	if out.End != waitlist.EndReached || w.executor == queued || !r.admitted.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running != nil {
		w.failf("index %d is called while %d is", out.Key, w.running.key)
	}
	if out.Key < w.last {
		w.failf("index %d is called after %d", out.Key, w.last)
	}
	w.running, w.last = r, out.Key
}

func (w *watermarkRacer) callbackEnds(r *request[int64]) {
	w.racer.callbackEnds(r)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == r {
		w.running = nil
	}
}
