package adaptive

import (
	"cmp"
	"slices"
	"time"
)

const (
	firstDelay = 10 * time.Millisecond
	window     = 128 // successful calls that set the delay
	tail       = 10  // the delay follows the latency that one call in so many exceeds

	quorumSamples   = 8 // the weight of the moving average in QuorumTook
	maxQuorumSample = 3 // times that average

	trialEvery = 251 // calls; a prime, so that it falls on every turn of a round robin
)

// Pacer decides when the calls of one group hedge. The zero value is ready to use.
type Pacer struct {
	latencies [window]time.Duration // a ring
	sorted    [window]time.Duration // the same values; those not yet written are 0
	successes uint64
	calls     uint64

	quorumLatency time.Duration // see QuorumTook
}

// Begin counts a call, and reports whether the call is a trial. A trial keeps the caller's order of
// peers, even if some of them are avoided.
//
// Trials are needed because a probe is canceled when the quorum is met. Probes alone would never
// clear a peer that has recovered but is slightly slower than the others.
func (p *Pacer) Begin() (trial bool) {
	p.calls++
	return p.calls%trialEvery == 0
}

// Succeeded records the latency of a call that its peers have served and decided. That includes a
// call whose error blames the request, and a Gather in which only some items succeeded. Other
// failed calls must not be recorded, so that the delay is still right after an outage.
func (p *Pacer) Succeeded(latency time.Duration) {
	latency = min(max(latency, resolution), maxCost)
	oldest := &p.latencies[p.successes%window]
	from, _ := slices.BinarySearch(p.sorted[:], *oldest)
	rest := slices.Delete(p.sorted[:], from, from+1)
	to, _ := slices.BinarySearch(rest, latency)
	copy(p.sorted[to+1:], rest[to:])
	p.sorted[to], *oldest = latency, latency
	p.successes++
	if p.successes <= tail { // the first estimate, since no call may have tried a spare yet
		p.quorumLatency = p.slowest(tail)
	}
}

// QuorumTook records the latency of the fastest quorum, without any wait for a hedge.
//
// Only a call that has tried a spare, or that had none, shows that latency. Any other call may have
// waited for a slow peer although a spare was fast.
func (p *Pacer) QuorumTook(latency time.Duration) {
	// A few calls may need the slow peer, as when the others disagree. Limit their weight.
	latency = min(max(latency, resolution), maxQuorumSample*p.quorumLatency, maxCost)
	p.quorumLatency += (latency - p.quorumLatency) / quorumSamples
}

// Typical returns the median latency of recent calls, or a guess.
func (p *Pacer) Typical() time.Duration { return cmp.Or(p.slowest(2), firstDelay) }

// slowest returns the latency that one in n recent calls exceeds, or 0 if there are none.
func (p *Pacer) slowest(n uint64) time.Duration { return p.sorted[window-1-min(p.successes, window)/n] }

// Delay returns how long a call waits before it hedges, and whether that delay has been learned.
//
// The delay is a little above the 90th percentile of recent latencies, so it follows their spread
// [narrow, bursts]. It is capped at a multiple of the median, because an unhealthy peer or
// expensive requests can slow down more than 10% of the calls [lossy]. quorumBound can lower it
// further.
func (p *Pacer) Delay() (delay time.Duration, learned bool) {
	if p.Bounded() {
		return p.quorumBound(), true
	}
	learned = p.successes >= tail // with fewer calls there is no such percentile yet
	return min(cmp.Or(p.slowest(tail)*11/10, firstDelay), p.Typical()*5/2), learned
}

// Bounded reports whether most calls take far longer than the fastest quorum, because they wait for
// a slow peer or for a hedge. That has three effects:
//
//   - Delay returns quorumBound. At other times that bound would just spend the budget sooner
//     [lossy].
//   - A call is [Desperate] as soon as it is overdue.
//   - A denied hedge does not count against the awaited peers until the call has taken the typical
//     latency; see recordDenialLocked in package fanout.
func (p *Pacer) Bounded() bool { return p.successes >= tail && p.Typical() > 2*p.quorumLatency }

// quorumBound keeps the delay from feeding on itself. The latency of a call includes its wait for a
// hedge. If most calls need a hedge, a longer delay therefore raises even the median, which would
// raise the delay again [hung-disk].
//
// The bound is well below the threshold in Bounded, so that a hedge has time to win, and to confirm
// that the quorum is fast.
func (p *Pacer) quorumBound() time.Duration { return p.quorumLatency * 3 / 2 }

// Wait returns the time until a call next tries to hedge. callAge is the time since the call
// started, and left is the time until its deadline.
//
// The result leaves most of the remaining time to the hedge. It grows with callAge, which bounds
// the work for a call whose hedges keep being denied.
func Wait(delay, callAge, left time.Duration) time.Duration {
	return min(max(delay, callAge/8), max(left/3, resolution))
}
