// Package adaptive is the policy behind fanout's Options.Adaptive: whom to call first, and when to hedge. It is plain data,
// with no locks, clocks, randomness or user code. docs/fanout.md states the rules, and test/sim measures them.
package adaptive

import (
	"cmp"
	"time"
)

const (
	resolution = 80 * time.Microsecond // shorter latencies count as this, since they differ by scheduling noise
	maxCost    = 24 * time.Hour        // keeps doubling from overflowing
	probeEvery = 18                    // times one more than the spares of a call, which bounds all probes together

	tightDeadline = 8 // times the typical latency
)

// Peer is what a group has learned about one peer. The zero value knows nothing.
//
// In its methods, typical is the group's [Pacer.Typical], which stands in for a cost that is unknown.
type Peer struct {
	cost time.Duration // a low estimate of its latency, inflated by failures; 0 if unknown
	idle int           // calls in a row that have started without it, counted twice while it is avoided

	// See hedge.go.
	debt      int           // of its budget
	hedgeCost time.Duration // of its last hedge
	lowest    time.Duration // of all its latencies; 0 if unknown
	mean      time.Duration // a moving average of its latency
	floor     time.Duration // the lowest mean of late
	mute      bool          // it has been late since its last response

	Avoided bool // by the last call that named it
}

// Cost returns the time that an RPC to the peer is expected to take.
func (p *Peer) Cost(typical time.Duration) time.Duration {
	if p.cost == 0 {
		return typical
	}
	return p.cost
}

// Responded takes in a response. The cost falls at once and rises slowly, so one expensive request demotes nobody.
func (p *Peer) Responded(latency time.Duration) {
	latency = min(max(latency, resolution), maxCost)
	p.cost, p.mute = min(latency, p.Cost(latency)*5/4), false
	p.lowest = min(latency, cmp.Or(p.lowest, latency))
	p.mean = cmp.Or(p.mean, latency)
	p.mean += (min(latency, 3*p.mean) - p.mean) / 8 // one expensive request is no queue
	p.floor = min(p.mean, cmp.Or(p.floor+p.floor/floorRise, p.mean))
}

// Failed takes in a failure.
func (p *Peer) Failed(typical time.Duration) { p.cost = min(2*max(p.cost, typical), maxCost) }

// Abandoned takes in an RPC that was still running when its call no longer needed it.
func (p *Peer) Abandoned(after, typical time.Duration) {
	switch {
	case after < p.Cost(typical): // too early to tell
	case p.cost == 0:
		p.cost = min(2*after, maxCost)
	default:
		p.cost = min(2*p.cost, maxCost)
	}
}

// TimedOut takes in an RPC that had the whole of its call's time. Under a deadline that is too tight for a hedge, this is
// the only sign of a hung peer. Under a longer one the hedges have failed too, which says little about this peer.
func (p *Peer) TimedOut(after, typical time.Duration) {
	if after >= typical && after <= tightDeadline*typical {
		p.cost = max(p.cost, min(2*max(p.cost, typical), (tolerance+1)*after, maxCost))
	}
}

// Named notes how a call with so many spares starts. It reports whether to probe this one with an extra RPC.
func (p *Peer) Named(as Candidate, called bool, spares int) (probe bool) {
	p.earn()
	p.idle++
	if p.Avoided = as.avoided; p.Avoided {
		p.idle++
	}
	if probe = !called && p.idle > probeEvery*(spares+1); probe || called { // an odd period, unlike most workloads
		p.idle = 0
	}
	return probe
}
