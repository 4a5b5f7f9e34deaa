package main

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist"
)

// A callTracker checks calls such as FailAll, which return how many requests they have ended. That
// count must equal the number of outcomes that the call causes.
type callTracker struct {
	*violations
	// The number of ends that calls have reported, but whose outcomes have not been observed yet.
	pending atomic.Int64
}

// A trackedCall is one call that may end requests. The soak passes the trackedCall to the list as
// the call's value, error or payload, so that each outcome identifies the call that caused it.
type trackedCall struct {
	*callTracker
	// The End that the call causes. EndReached also stands for EndUnreachable, since a response can
	// cause either.
	end waitlist.End
	// The call reports only whether it ended an entry, not how many requests the entry had.
	returnsBool bool

	mu                 sync.Mutex
	reported, observed int // requests ended, according to the call and to the outcomes
	returned           bool
}

func (c *trackedCall) Error() string { return "ended by a tracked call" }

// trackedCallOf returns the call that caused an outcome, or nil if that call was not tracked.
func trackedCallOf(end waitlist.End, err error, value any, tally waitlist.Tally) (c *trackedCall) {
	switch end {
	case waitlist.EndCompleted:
		c, _ = value.(*trackedCall)
	case waitlist.EndFailed, waitlist.EndTruncated, waitlist.EndSession:
		errors.As(err, &c)
	case waitlist.EndReached, waitlist.EndUnreachable:
		decider, decided := tally.Decider()
		if !decided {
			return nil
		}
		for peer, response := range tally.Responses() {
			if peer == decider {
				c, _ = response.(*trackedCall)
			}
		}
		for peer, reason := range tally.Refused() {
			if peer == decider {
				errors.As(reason, &c)
			}
		}
	}
	return c
}

// recordOutcome records that a request has received an outcome that this call caused.
func (c *trackedCall) recordOutcome(end waitlist.End) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.end != end && !(c.end == waitlist.EndReached && end == waitlist.EndUnreachable) {
		c.failf("a call that should end requests as %v ended one as %v", c.end, end)
	}
	if c.returnsBool && c.observed == 1 {
		return
	}
	c.observed++
	if c.returned {
		c.pending.Add(-1)
		c.checkLocked()
	}
}

// recordReturn records that the call has returned, and has reported n ended requests.
func (c *trackedCall) recordReturn(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.returned, c.reported = true, n
	c.pending.Add(int64(n - c.observed))
	c.checkLocked()
}

func (c *trackedCall) checkLocked() {
	if c.observed > c.reported {
		c.failf("a call reported that it ended %d requests as %v, but %d received that outcome", c.reported, c.end, c.observed)
	}
}

// trackCount makes a call that returns how many requests it ended. If a callback exits the
// goroutine, the call does not return, and its count is not checked.
func (c *callTracker) trackCount(end waitlist.End, call func(c *trackedCall) int) {
	tracked := &trackedCall{callTracker: c, end: end}
	tracked.recordReturn(call(tracked))
}

// trackBool is like trackCount, for a call that reports only whether it ended an entry.
func (c *callTracker) trackBool(end waitlist.End, call func(c *trackedCall) bool) {
	tracked := &trackedCall{callTracker: c, end: end, returnsBool: true}
	if call(tracked) {
		tracked.recordReturn(1)
	} else {
		tracked.recordReturn(0)
	}
}
