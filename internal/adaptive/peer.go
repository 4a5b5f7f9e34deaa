// Package adaptive is the policy behind fanout's Options.Adaptive: whom to call first, and when to hedge. It is plain data,
// with no locks, clocks, randomness or user code.
//
// A [Pacer] learns the hedge delay of a group. A [Peer] learns the cost by which [Rank] orders it, and keeps a budget for
// hedges. Comments name in brackets the scenes of test/sim that fail without a rule.
package adaptive

import (
	"cmp"
	"time"
)

const (
	resolution = 80 * time.Microsecond // shorter latencies count as this, since they differ by scheduling noise
	maxCost    = 24 * time.Hour        // keeps doubling from overflowing
	costRise   = 128                   // a response raises the cost by at most 1/costRise
	probeEvery = 16                    // times one more than the spares of a call, which bounds these probes together

	// Probes by time. It takes about ten lost probes in a row to tell a hung spare from an unlucky one.
	probeInterval, retryInterval = 30 * time.Second, 3 * time.Second
)

// Peer is what a group has learned about one peer. The zero value knows nothing.
type Peer struct {
	cost   time.Duration // its lowest latency of late, inflated by failures and silence; 0 if unknown
	latest uint64        // the latest call that it has responded to
	idle   int           // calls since the last that started with it or hedged to it, counted twice while it is avoided

	passedOver int       // calls since the last that started with it, as a probe or not
	passedAt   time.Time // the first of those
	lost       bool      // that RPC was unanswered

	// See hedge.go.
	debt      float64       // of its budget, in hedges
	hedgeCost time.Duration // a moving average of the time that hedges to it take
	lowest    time.Duration // of all its latencies; 0 if unknown
	retest    retest

	Avoided bool // by the last call that named it
	Serving bool // its last RPC succeeded
}

// RPC describes one RPC to a peer.
type RPC struct {
	Call    uint64        // the number of its call; later calls have higher numbers
	Typical time.Duration // the [Pacer.Typical] at the start of the call
	Took    time.Duration // so far, if it has not returned
	Backup  bool          // it is a hedge or a replacement
	Smaller int           // by what factor it has fewer items than a usual RPC; below 2 it is of the usual size
}

// Cost returns the time that an RPC to the peer is expected to take. The typical latency stands in if that is unknown.
func (p *Peer) Cost(typical time.Duration) time.Duration { return cmp.Or(p.cost, typical) }

// Responded takes in a success. The cost falls at once and rises slowly, so it reflects neither an expensive request nor
// the queue at the end of a burst, which would send the whole next burst elsewhere [bursts-1of3].
//
// A small RPC gives only an upper bound of the cost, since all of its time may have gone into its items.
func (p *Peer) Responded(rpc RPC) {
	latency := min(max(rpc.Took, resolution), maxCost)
	if rpc.Smaller < 2 {
		p.cost = min(latency, cmp.Or(p.cost+p.cost/costRise, latency))
	} else if by := time.Duration(rpc.Smaller); latency < p.cost/by {
		p.cost = latency * by
	}
	p.lowest = min(latency, cmp.Or(p.lowest, latency))
	p.latest, p.Serving = max(p.latest, rpc.Call), true
	if p.retest.observe(rpc); rpc.Backup {
		p.hedgeTook(latency)
	}
}

// Rejected takes in an error that blames the request. That clears the peer of earlier failures. But it may not have done
// the work, so it must not come to look faster than the others [fast-rejections].
func (p *Peer) Rejected(rpc RPC) {
	p.cost, p.latest = min(p.cost, max(rpc.Took, rpc.Typical)), max(p.latest, rpc.Call)
}

// Failed takes in an error that blames the peer.
func (p *Peer) Failed(rpc RPC) { p.cost, p.Serving = min(2*max(p.cost, rpc.Typical), maxCost), false }

// Denied takes in an RPC that is late, when its call is denied a hedge. Silence then counts as a failure, so that later
// calls avoid the peer however much the others cost [hung-beside-far, after-outage].
func (p *Peer) Denied(rpc RPC) {
	p.retest.observe(rpc)
	if p.silentSince(rpc) {
		p.Failed(rpc)
	}
}

// Unanswered takes in an RPC that is still running when its call ends, or would hedge and has no spare left. Took is
// only a lower bound of its latency.
func (p *Peer) Unanswered(rpc RPC) {
	p.retest.observe(rpc)
	p.lost, p.Serving = p.lost || !rpc.Backup, false
	if cost := p.Cost(rpc.Typical); !p.silentSince(rpc) {
		if rpc.Backup && rpc.Took > p.hedgeCost {
			p.hedgeTook(min(rpc.Took, maxCost))
		}
	} else if rpc.Took >= max(cost, rpc.Typical) {
		p.cost = min(2*cost, maxCost)
	}
}

// silentSince reports whether the peer has responded to no later call. If it has, the request is slow and the peer is not
// [bursts-1of3, mixed-costs].
func (p *Peer) silentSince(rpc RPC) bool { return p.latest <= rpc.Call }

// Named notes how a call with so many spares starts. It reports whether to probe this one with an extra RPC. Probes go by
// the number of calls and, unless now is always the same, also by time.
func (p *Peer) Named(as Candidate, called bool, spares int, now time.Time) (probe bool) {
	p.earn()
	p.idle++
	if p.passedOver++; p.passedOver == 1 {
		p.passedAt = now
	}
	if p.Avoided = as.Avoided; p.Avoided {
		p.idle++
	}
	interval := probeInterval
	if p.lost {
		interval = retryInterval
	}
	due := p.idle > probeEvery*(spares+1) || // an odd period, unlike most workloads
		p.passedOver > spares+1 && now.Sub(p.passedAt) >= interval // on average less than one such probe for a call
	if probe = due && !called; probe || called {
		p.idle, p.passedOver, p.lost = 0, 0, false
	}
	return probe
}
