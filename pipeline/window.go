package pipeline

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
)

// window counts the messages in flight on a connection, and bounds them. One goroutine sends and
// waits, while another receives. No other lock is taken under its own.
type window struct {
	maxInFlight int
	wake        chan struct{} // has room for one signal

	mu     sync.Mutex
	now    link.Traffic
	pace   *pace // nil without Deadline
	wakeAt int   // the sender waits until fewer than this are in flight; 0 if it does not wait
}

// newWindow returns the window of a new connection. Its limit is the lower of maxInFlight, unless
// that is 0, and the limit of p, unless p is nil.
func newWindow(maxInFlight int, p *pace) *window {
	if p != nil {
		p.connected()
	}
	return &window{maxInFlight: cmp.Or(maxInFlight, math.MaxInt), wake: make(chan struct{}, 1), pace: p}
}

func (w *window) limitLocked() int {
	if w.pace == nil {
		return w.maxInFlight
	}
	return min(w.pace.limit.messages, w.maxInFlight)
}

func (w *window) isFullLocked() bool { return w.now.InFlight() >= w.limitLocked() }

// patience returns the share of MaxQueueTime that a message may now wait to be sent.
func (w *window) patience() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pace == nil {
		return 1
	}
	return w.pace.patience(time.Now(), w.isFullLocked())
}

// late records that a message has waited too long to be sent.
func (w *window) late() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.pace != nil {
		w.pace.late(time.Now())
	}
}

// watchTimeouts gives the pace the list's totals, if it asks for them.
func (w *window) watchTimeouts(stats func() waitlist.Stats) {
	w.mu.Lock()
	wanted := w.pace != nil && w.pace.wantsOutcomes(time.Now())
	w.mu.Unlock()
	if !wanted {
		return
	}
	totals := stats() // takes the list's locks
	w.mu.Lock()
	defer w.mu.Unlock()
	// A request whose context has reached its deadline may count as canceled.
	w.pace.timeouts.record(time.Now(), outcomes{succeeded: totals.Reached, late: totals.TimedOut + totals.Canceled})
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
	if w.pace != nil {
		w.pace.sent(time.Now(), w.now)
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
	if w.pace != nil && answered > 0 {
		now := time.Now()
		overdue := w.pace.answered(now, answered, w.now)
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
