package adaptive

import "time"

// This file and retest.go decide whether a call may hedge. There are three ways:
//
//	way          the call must be  and the peer
//	budget       late              HasBudget
//	rescue       Overdue           AcceptsRescue
//	last resort  Desperate         AcceptsLastResort or AcceptsTailHedge
//
// Normally a hedge is paid for from the budget, which calls earn. The other two ways are free.
// Budgets and rescues are tracked for each peer, so that an overloaded shard cannot spend what the
// healthy shards have saved [one-shard].
const (
	hedgeBurst = 20 // the size of the budget
	hedgeEvery = 8  // calls that earn one hedge

	// The bounds of the price of a hedge, in hedges. The minimum is not zero, because a peer may
	// serve even a hedge that is canceled immediately [tight-and-busy].
	minPrice = 0.5
	maxPrice = 10
	maxUnit  = 10 // times the peer's lowest latency; see Charge

	overdueAfter = 2 // times the delay
	noQueue      = 3 // a latency of up to so many times the peer's lowest shows no queue

	// A call may send a rescue once it has waited rescueAfter times the spare's estimated queueing
	// time. With a smaller factor, callers can herd onto the shortest queue and then onto the next,
	// so that every request is served twice, forever.
	rescueAfter = 6
)

// HasBudget reports whether the peer's budget has room for a hedge.
func (p *Peer) HasBudget() bool { return p.debt < hedgeBurst }

// Spend takes one hedge from the budget, as a deposit until [Peer.Charge].
func (p *Peer) Spend() { p.debt++ }

// Charge replaces the deposit with the real price of a hedge. The price is ran / delay hedges,
// within minPrice and maxPrice. Hedges that end promptly are therefore cheap, and the hedges of
// expensive requests soon exhaust the budget [heavy-queries].
//
// The delay in that formula is first clamped to between 1 and maxUnit times the peer's lowest
// latency. The upper bound is needed because an overload inflates the delay [herding]. The lower
// bound keeps a distant peer from being priced like a busy one. If the peer has never responded,
// the deposit remains the price.
func (p *Peer) Charge(ran, delay time.Duration) {
	if p.lowest > 0 {
		unit := min(max(delay, p.lowest), maxUnit*p.lowest)
		p.debt = max(0, p.debt-1+min(max(float64(ran)/float64(unit), minPrice), maxPrice))
	}
}

// HedgeSent records a hedge of a call that names the peer. called reports whether the hedge goes to
// this peer, and paid whether the budget pays for the hedge.
//
// A paid hedge is charged to each peer of the call that has budget, whether the hedge goes to that
// peer or not. A Gather can send a paid hedge while some of its other peers have no budget.
func (p *Peer) HedgeSent(as *Candidate, called, paid bool, now time.Time) {
	as.paid = paid && p.HasBudget()
	if as.paid {
		p.Spend()
	}
	if called {
		p.idle = 0 // it serves as a probe too [far-last]
		p.retest.hedged(now)
	}
}

// CallEnded records the end of a call. If the peer made a deposit for the call's last hedge,
// CallEnded charges it for ran, the time for which that hedge ran.
func (p *Peer) CallEnded(as *Candidate, ran, delay time.Duration) {
	if as.paid {
		p.Charge(ran, delay)
	}
}

// earn credits the budget for a call.
func (p *Peer) earn() { p.debt = max(0, p.debt-1.0/hedgeEvery) }

// hedgeTook records the time that a hedge to the peer took. Other RPCs are not averaged in. They
// are mostly the cheap requests, and so say little about the next hedge [heavy-queries,
// cache-hits].
func (p *Peer) hedgeTook(took time.Duration) { p.hedgeCost += (took - p.hedgeCost) / 4 }

// Overdue reports whether a call has waited long enough for this peer to ask a spare for a
// rescue. The wait must be well beyond both the hedge delay and the peer's lowest latency
// [far-shard]. It is measured from the start of the call, even if the RPC started later.
func (p *Peer) Overdue(delay, callAge time.Duration) bool {
	return callAge/overdueAfter >= max(delay, p.lowest)
}

// AcceptsRescue reports whether the peer accepts a hedge outside the budget. The peer accepts if
// its estimated queueing time is short compared with the time that the call has waited. A peer
// without a queue therefore accepts immediately, however distant it is [hung-beside-far].
//
// For example, if a peer's lowest latency is 1 ms and it now takes 103 ms, its queueing time is
// taken to be 103 - 3 × 1 = 100 ms. It accepts once the call has waited 6 × 100 ms.
func (p *Peer) AcceptsRescue(callAge, typical time.Duration) bool {
	queue := max(p.Cost(typical), p.hedgeCost) - noQueue*p.lowest
	return callAge >= rescueAfter*queue
}
