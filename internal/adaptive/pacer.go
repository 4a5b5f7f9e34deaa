package adaptive

import (
	"slices"
	"time"
)

const (
	firstDelay = 10 * time.Millisecond
	window     = 128 // successful calls whose median sets the delay
	minSamples = 8

	overdueAfter = 3  // delays
	stallAfter   = 16 // calls that begin without a success in between

	trialEvery = 251 // calls; a prime, so that it falls on every turn of a round robin
)

// Budget identifies what has paid for a hedge.
type Budget uint8

const (
	regular Budget = iota
	reserve        // for overdue calls, such as all those in flight when a peer hangs
)

// Each budget allows a hedge for so many calls, and a burst.
var budgets = [...]struct{ calls, burst int }{regular: {10, 20}, reserve: {100, 200}}

// Pacer decides when the calls of one group hedge. The zero value is ready to use.
type Pacer struct {
	latencies [window]time.Duration // a ring
	sorted    [window]time.Duration // the same values; those not yet written are 0
	successes uint64

	calls       uint64
	lastSuccess uint64            // calls at that time
	debts       [len(budgets)]int // in calls
}

// Begin counts a call, and reports whether it is a trial, which keeps the caller's order. Probes alone would never clear
// a peer that has recovered and is slightly slower than the rest, since they are canceled when the quorum is met.
func (p *Pacer) Begin() (trial bool) {
	p.calls++
	for b := range p.debts {
		p.debts[b] = max(0, p.debts[b]-1)
	}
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

// Spend charges a budget for the hedge of a call that has waited for some time and has some left, if one has room.
//
// The reserve is closed while no calls succeed, so that an outage of all peers does not drain it.
func (p *Pacer) Spend(waited, left time.Duration) (_ Budget, ok bool) {
	if p.charge(regular) {
		return regular, true
	}
	delay, _ := p.Delay()
	overdue := waited >= min(overdueAfter*delay, left)
	return reserve, overdue && p.calls-p.lastSuccess < stallAfter && p.charge(reserve)
}

func (p *Pacer) charge(b Budget) (ok bool) {
	if ok = p.debts[b] <= (budgets[b].burst-1)*budgets[b].calls; ok {
		p.debts[b] += budgets[b].calls
	}
	return ok
}

// Refund cancels the charge for a hedge that won promptly, which shows that its peer had capacity to spare.
func (p *Pacer) Refund(b Budget) { p.debts[b] = max(0, p.debts[b]-budgets[b].calls) }

// Wait returns the time until the next hedge of a call that has some time left, and was denied its last few.
func Wait(delay, left time.Duration, denied int) time.Duration {
	if denied == 0 {
		return min(delay, max(left/2, resolution))
	}
	return min(min(delay, maxCost)<<min(denied-1, 16), max(left/2, delay/2))
}

// AffordsTrial reports whether a call has time to hedge if it turns out to rely on a hung peer.
func AffordsTrial(delay, left time.Duration) bool { return left/2 >= delay }
