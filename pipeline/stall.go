package pipeline

import (
	"sync"
	"time"
)

// debt counts the responses that a connection owes. No other lock is taken under its own.
type debt struct {
	cleared chan struct{} // gets a signal when a frame leaves no message unanswered

	mu  sync.Mutex
	now debtState
}

type debtState struct {
	unanswered int
	sending    bool   // a Send is in progress, which owes a response whatever Recv has counted
	frames     uint64 // received so far
}

func (s debtState) owing() bool { return s.unanswered > 0 || s.sending }

func newDebt() *debt { return &debt{cleared: make(chan struct{}, 1)} }

func (d *debt) state() debtState {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.now
}

// beginSend comes before Send, since responses may arrive before that returns.
func (d *debt) beginSend(messages int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.now.unanswered += messages
	d.now.sending = true
}

func (d *debt) endSend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.now.sending = false
}

// received counts a frame. Too high a count earns no credit, which would hide a later stall.
func (d *debt) received(answered int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.now.frames++
	d.now.unanswered -= min(max(answered, 0), d.now.unanswered)
	if d.now.unanswered == 0 {
		select {
		case d.cleared <- struct{}{}:
		default:
		}
	}
}

// stallDetector finds a connection that owes responses and delivers no frame for a timeout. It counts the ticks of a
// time.Ticker, and reads no clock. A ticker drops the ticks that this process misses, so a pause counts as one interval.
type stallDetector struct {
	timeout, interval time.Duration

	last   debtState     // at the previous tick
	silent time.Duration // for at least this long
}

func newStallDetector(timeout time.Duration) *stallDetector {
	return &stallDetector{timeout: timeout, interval: min(max(timeout/16, time.Millisecond), time.Second)}
}

// tick reports whether the connection has stalled. Only a frame reduces the debt, so if there was none, a debt at the last
// tick has lasted until this one.
func (s *stallDetector) tick(now debtState) bool {
	if s.last.owing() && now.owing() && now.frames == s.last.frames {
		s.silent += s.interval
	} else {
		s.silent = 0
	}
	s.last = now
	return s.silent >= s.timeout
}
