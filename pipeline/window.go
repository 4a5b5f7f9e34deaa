package pipeline

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/congestion"
	"github.com/waitlist-go/waitlist/internal/link"
)

// window counts the messages in flight on a connection, and bounds them. One goroutine sends and
// waits, while another receives. No other lock is taken under its own.
type window struct {
	maxInFlight int
	wake        chan struct{} // has room for one signal

	mu      sync.Mutex
	now     link.Traffic
	control *congestion.Controller // nil without Deadline
	wakeAt  int                    // the sender waits until fewer than this are in flight; 0 if it does not wait
}

// newWindow returns the window of a new connection. Its limit is the lower of maxInFlight, unless
// that is 0, and the limit of control, unless control is nil.
func newWindow(maxInFlight int, control *congestion.Controller) *window {
	if control != nil {
		control.OnConnect()
	}
	return &window{maxInFlight: cmp.Or(maxInFlight, math.MaxInt), wake: make(chan struct{}, 1), control: control}
}

func (w *window) limitLocked() int {
	if w.control == nil {
		return w.maxInFlight
	}
	return min(w.control.Limit(), w.maxInFlight)
}

func (w *window) isFullLocked() bool { return w.now.InFlight() >= w.limitLocked() }

// queueTimeFactor returns the share of MaxQueueTime that a message may now wait to be sent.
func (w *window) queueTimeFactor() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.control == nil {
		return 1
	}
	return w.control.QueueTimeFactor(time.Now(), w.isFullLocked())
}

// queueTimedOut records that a message has waited too long to be sent.
func (w *window) queueTimedOut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.control != nil {
		w.control.OnQueueTimeout(time.Now())
	}
}

// tick passes a tick to the overload control, and then the list's totals if it asks for them.
func (w *window) tick(stats func() waitlist.Stats) {
	w.mu.Lock()
	wanted := w.control != nil && w.control.OnTick(time.Now())
	w.mu.Unlock()
	if !wanted {
		return
	}
	totals := stats() // takes the list's locks
	w.mu.Lock()
	defer w.mu.Unlock()
	// A request whose context has reached its deadline may count as canceled.
	w.control.OnOutcomes(time.Now(), totals.Reached, totals.TimedOut+totals.Canceled)
}

func (w *window) traffic() link.Traffic {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now
}

// awaitRoom waits until a message may be sent, and returns how many may. It returns 0 if ctx ends
// first.
func (w *window) awaitRoom(ctx context.Context) int { return w.awaitBelow(ctx, math.MaxInt) }

// awaitEmpty reports whether every message gets its response before ctx ends.
func (w *window) awaitEmpty(ctx context.Context) bool { return w.awaitBelow(ctx, 1) > 0 }

// awaitBelow waits until fewer messages are in flight than both n and the limit, and returns how
// many fewer. It returns 0 if ctx ends first.
func (w *window) awaitBelow(ctx context.Context, n int) int {
	for {
		w.mu.Lock()
		fewer := min(n, w.limitLocked()) - w.now.InFlight()
		if fewer <= 0 {
			w.wakeAt = n
		}
		w.mu.Unlock()
		if fewer > 0 {
			return fewer
		}
		if !await(ctx, w.wake) {
			return 0
		}
	}
}

// beginSend is called before Send, because responses may arrive before Send returns.
func (w *window) beginSend(messages int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now.Sent += uint64(messages)
	w.now.Sending = true
	if w.control != nil {
		w.control.OnSend(time.Now(), messages)
	}
}

func (w *window) endSend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now.Sending = false
}

// received counts a frame with that many responses. Responses beyond the messages in flight are
// ignored, because they would hide a later stall. A heartbeat does not count while the window is
// full, because a peer whose handler hangs may still send heartbeats.
func (w *window) received(answered int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	answered = min(max(answered, 0), w.now.InFlight())
	w.now.Answered += uint64(answered)
	if w.control != nil && answered > 0 {
		now := time.Now()
		overdue := w.control.OnResponses(now, answered)
		w.now.Overdue.Record(now, overdue)
	}
	if answered > 0 || !w.isFullLocked() {
		w.now.Frames++
	}
	if w.now.InFlight() < w.wakeAt && !w.isFullLocked() {
		w.wakeAt = 0
		signal(w.wake)
	}
}
