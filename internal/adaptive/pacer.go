package adaptive

import (
	"slices"
	"time"
)

const (
	firstDelay = 10 * time.Millisecond
	window     = 128 // successful calls whose median sets the delay
	minSamples = 8

	hedgeCost = 10             // in calls
	maxDebt   = 20 * hedgeCost // allows a burst of hedges

	overdueAfter = 3  // delays
	stallAfter   = 16 // calls that begin without a success in between

	trialEvery = 251 // calls; a prime, so that it falls on every turn of a round robin
)

// Pacer decides when the calls of one group hedge. The zero value is ready to use.
type Pacer struct {
	latencies [window]time.Duration // a ring
	sorted    [window]time.Duration // the same values; those not yet written are 0
	successes uint64

	calls       uint64
	lastSuccess uint64 // calls at that time
	debt        int    // hedges that calls have not paid off
}

// Begin counts a call, and reports whether it is a trial, which keeps the caller's order. Probes alone would never clear
// a peer that has recovered and is slightly slower than the rest, since they are canceled when the quorum is met.
func (p *Pacer) Begin() (trial bool) {
	p.calls++
	p.debt = max(0, p.debt-1)
	return p.calls%trialEvery == 0
}

// Succeeded takes in the latency of a call. Failures are left out, so that the delay is still right after an outage.
func (p *Pacer) Succeeded(latency time.Duration) {
	latency = min(max(latency, resolution), maxCost)
	oldest := &p.latencies[p.successes%window]
	from, _ := slices.BinarySearch(p.sorted[:], *oldest)
	rest := slices.Delete(p.sorted[:], from, from+1)
	to, _ := slices.BinarySearch(rest, latency)
	copy(p.sorted[to+1:], rest[to:])
	p.sorted[to], *oldest = latency, latency
	p.successes++
	p.lastSuccess = p.calls
}

// Typical returns the median latency of recent calls, or a guess.
func (p *Pacer) Typical() time.Duration {
	if p.successes == 0 {
		return firstDelay
	}
	return p.sorted[window-1-min(p.successes, window)/2]
}

// Delay returns how long a call waits before it hedges, and whether that has been learned.
func (p *Pacer) Delay() (delay time.Duration, learned bool) {
	if p.successes < minSamples {
		return firstDelay, false
	}
	return p.Typical() * 5 / 2, true
}

// Spend reports whether the budget has room for a hedge, and if so charges it.
func (p *Pacer) Spend() bool {
	if p.debt+hedgeCost > maxDebt {
		return false
	}
	p.debt += hedgeCost
	return true
}

// Refund cancels the charge for a hedge that won promptly, which shows that its peer had capacity to spare.
func (p *Pacer) Refund() { p.debt = max(0, p.debt-hedgeCost) }

// Rescues reports whether a call that has waited so long may hedge outside the budget. It must be far slower than the
// other calls, and they must be succeeding. In an overload, one or the other is false.
func (p *Pacer) Rescues(waited time.Duration) bool {
	delay, _ := p.Delay()
	return waited >= overdueAfter*delay && p.calls-p.lastSuccess < stallAfter
}

// Wait returns the time until the next hedge of a call that has some time left, and was denied its last few.
func Wait(delay, left time.Duration, denied int) time.Duration {
	if denied > 0 {
		return min(delay, maxCost) << min(denied-1, 16)
	}
	if left <= 0 {
		return delay
	}
	return min(delay, max(left/2, resolution))
}
