package adaptive

import (
	"slices"
	"time"
)

const (
	firstDelay = 10 * time.Millisecond
	window     = 128 // successful calls whose median sets the delay
	minSamples = 8

	trialEvery = 251 // calls; a prime, so that it falls on every turn of a round robin
)

// Pacer decides when the calls of one group hedge. The zero value is ready to use.
type Pacer struct {
	latencies [window]time.Duration // a ring
	sorted    [window]time.Duration // the same values; those not yet written are 0
	successes uint64
	calls     uint64
}

// Begin counts a call, and reports whether it is a trial, which keeps the caller's order. Probes alone would never clear
// a peer that has recovered and is slightly slower than the rest, since they are canceled when the quorum is met.
func (p *Pacer) Begin() (trial bool) {
	p.calls++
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

// Wait returns the time until the next hedge of a call that has waited for some time and has some left. A call whose last
// hedge was denied backs off.
func Wait(delay, waited, left time.Duration, denied bool) time.Duration {
	if denied {
		return min(max(delay, waited/2), max(left/2, delay/2))
	}
	return min(delay, max(left/2, resolution))
}

// AffordsTrial reports whether a call has time to hedge if it turns out to rely on a hung peer.
func AffordsTrial(delay, left time.Duration) bool { return left/2 >= delay }
