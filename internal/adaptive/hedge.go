package adaptive

import "time"

// This file decides whether a call may hedge. A hedge is paid from a budget or, for a call that is overdue, is a rescue.
// Both are kept by peer, so that an overloaded shard cannot live on what the healthy ones have saved.
const (
	hedgeBurst = 20
	hedgePrice = 40

	// Hedges beyond the burst, for calls that have used half their time. Only later calls repay the budget or show that a
	// spare has recovered, and a lone caller makes none while it waits.
	reserve = 4

	// What a call earns for each peer that it names. A peer with a queue earns less, since hedges would lengthen that.
	credit       = 4
	queuedCredit = 1
	queuedAbove  = 2   // times Peer.floor
	floorRise    = 128 // Peer.floor rises by 1/floorRise per response, or a lasting slowdown would pass for a queue

	overdueAfter = 3  // delays
	restedAfter  = 32 // as Peer.idle counts; just before its probe would be due

	// A rescue takes a wait of so many times the spare's latency. With less, callers that herd onto the shortest queue
	// and then onto the next can have every request served twice, forever.
	rescueAfter     = 6
	idleRescueAfter = 2 // if the spare has no queue
	noQueue         = 3 // times its lowest latency
)

// Affords reports whether the peer's budget has room for a hedge of a call that has waited for some time, and has some
// left. All peers of a call pay for its hedges.
func (p *Peer) Affords(waited, left time.Duration) bool {
	limit := hedgeBurst
	if waited >= left {
		limit += reserve
	}
	return p.debt+hedgePrice <= limit*hedgePrice
}

// Spend charges the budget for a hedge.
func (p *Peer) Spend() { p.debt += hedgePrice }

// Refund cancels the charge for a hedge that won promptly, which shows that there was capacity to spare.
func (p *Peer) Refund() { p.debt = max(0, p.debt-hedgePrice) }

// earn credits the budget for a call.
func (p *Peer) earn() {
	if p.mean > queuedAbove*p.floor {
		p.debt = max(0, p.debt-queuedCredit)
	} else {
		p.debt = max(0, p.debt-credit)
	}
}

// Late takes in an RPC that its call is still waiting for, when it is time to hedge.
func (p *Peer) Late(after, typical time.Duration) { p.mute = p.mute || after >= p.Cost(typical) }

// Hedged takes in the time that a hedge to the peer took or, unless it has responded, has taken so far. Other RPCs say
// little about the next hedge, since an overloaded peer may still be quick to serve cheap requests.
//
// Like the cost it falls at once and rises in steps. It stands still while the peer is mute, or an outage would leave it high.
func (p *Peer) Hedged(after time.Duration, responded bool) {
	if responded || after > p.hedgeCost && !p.mute {
		p.hedgeCost = min(after, 2*max(p.hedgeCost, p.cost), maxCost)
	}
}

// SpareCost is Cost for choosing whom to hedge to.
func (p *Peer) SpareCost(typical time.Duration) time.Duration {
	if p.mute {
		return maxCost
	}
	return p.Cost(typical)
}

// Overdue reports whether a call that has waited for some time, and has some left, may ask for a [Peer.Rescue].
func Overdue(delay, waited, left time.Duration) bool {
	return waited/overdueAfter >= delay || waited >= left
}

// Rescue reports whether the peer takes a hedge outside the budget. It does if it is responsive, and much faster than
// those that the call has waited for. A peer that has been idle takes one too, since it may have recovered.
func (p *Peer) Rescue(waited, typical time.Duration) (ok bool) {
	latency, factor := max(p.SpareCost(typical), p.hedgeCost), time.Duration(rescueAfter)
	if latency <= noQueue*p.lowest {
		factor = idleRescueAfter
	}
	if waited >= factor*latency {
		return true
	}
	if ok = p.idle >= restedAfter; ok {
		p.idle = 0
	}
	return ok
}
