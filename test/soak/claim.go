package main

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist"
)

// claims knows how many ends were announced by those who caused them, and have not been told yet.
type claims struct {
	*faults
	open atomic.Int64
}

// claim is one call that may end requests. It travels in what that call is given: as a value, a reason or a response.
// So whoever is told of an end knows who has caused it, and the two can be compared.
type claim struct {
	*claims
	end   waitlist.End // EndReached also stands for EndUnreachable: an answer can cause either
	whole bool         // the call says whether it has ended an entry, not for how many

	mu          sync.Mutex
	said, heard int
	back        bool
}

func (c *claim) Error() string { return "ended by a claim" }

// claimOf finds the claim that has ended a request, if it was given one.
func claimOf(end waitlist.End, err error, value any, tally waitlist.Tally) (c *claim) {
	switch end {
	case waitlist.EndCompleted:
		c, _ = value.(*claim)
	case waitlist.EndFailed, waitlist.EndTruncated, waitlist.EndSession:
		errors.As(err, &c)
	case waitlist.EndReached, waitlist.EndUnreachable:
		decider, decided := tally.Decider()
		if !decided {
			return nil
		}
		for peer, response := range tally.Responses() {
			if peer == decider {
				c, _ = response.(*claim)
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

// hear enters that a request was told that this call has ended it.
func (c *claim) hear(end waitlist.End) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.end != end && !(c.end == waitlist.EndReached && end == waitlist.EndUnreachable) {
		c.found("a call that ends as %v has ended a request as %v", c.end, end)
	}
	if c.whole && c.heard == 1 {
		return
	}
	c.heard++
	if c.back {
		c.open.Add(-1)
		c.checkLocked()
	}
}

// returned enters how many the call says that it has ended.
func (c *claim) returned(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.back, c.said = true, n
	c.open.Add(int64(n - c.heard))
	c.checkLocked()
}

func (c *claim) checkLocked() {
	if c.heard > c.said {
		c.found("a call says that it has ended %d as %v, and %d were told so", c.said, c.end, c.heard)
	}
}

// does makes the call. If a callback exits, the call never says how many it has ended.
func (c *claims) does(end waitlist.End, call func(c *claim) int) {
	one := &claim{claims: c, end: end}
	one.returned(call(one))
}

// decides makes a call that says only whether it has ended an entry.
func (c *claims) decides(end waitlist.End, call func(c *claim) bool) {
	one := &claim{claims: c, end: end, whole: true}
	if call(one) {
		one.returned(1)
	} else {
		one.returned(0)
	}
}
