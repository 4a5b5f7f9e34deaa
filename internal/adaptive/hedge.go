package adaptive

import "time"

// This file decides whether a call may hedge. A hedge is paid from a budget or, for a call that is overdue, is a rescue.
// Both are kept by peer, so that an overloaded shard cannot live on what the healthy ones have saved [one-shard].
const (
	hedgeBurst = 20 // the size of the budget
	hedgeEvery = 8  // calls that earn one hedge

	minPrice = 0.5 // in hedges; even one that is canceled at once may be served [tight-and-busy]
	maxPrice = 10
	maxUnit  = 10 // times the peer's lowest latency; see Charge

	overdueAfter = 2 // times the delay
	noQueue      = 3 // a latency of up to so many times the peer's lowest shows no queue

	// A rescue takes a wait of so many times the spare's queue. With less, callers that herd onto the shortest queue and
	// then onto the next can have every request served twice, forever.
	rescueAfter = 6
)

// Affords reports whether the peer's budget has room for a hedge. All peers of a call pay for its hedges.
func (p *Peer) Affords() bool { return p.debt < hedgeBurst }

// Spend takes one hedge from the budget, as a deposit until [Peer.Charge].
func (p *Peer) Spend() { p.debt++ }

// Charge replaces the deposit with a price for the time that the hedge ran: one hedge for each delay. So hedges that end
// promptly are cheap, and those of expensive requests soon exhaust the budget [heavy-queries].
//
// The unit is bounded by the peer's own speed, since an overload inflates the delay [herding], and a far peer is not a
// busy one. A peer that has never responded keeps the deposit.
func (p *Peer) Charge(ran, delay time.Duration) {
	if p.lowest > 0 {
		unit := min(max(delay, p.lowest), maxUnit*p.lowest)
		p.debt = max(0, p.debt-1+min(max(float64(ran)/float64(unit), minPrice), maxPrice))
	}
}

// Book notes a hedge of a call that names the peer, whether it goes to this peer, and whether the budget pays for it.
func (p *Peer) Book(as *Candidate, called, paid bool, now time.Time) {
	if as.paid = paid && p.Affords(); as.paid {
		p.Spend()
	}
	if called {
		p.idle = 0 // it serves as a probe too [far-last]
		p.retest.hedged(now)
	}
}

// Settle takes in the end of a call whose last hedge, if any, ran for some time.
func (p *Peer) Settle(as *Candidate, ran, delay time.Duration) {
	if as.paid {
		p.Charge(ran, delay)
	}
}

// earn credits the budget for a call.
func (p *Peer) earn() { p.debt = max(0, p.debt-1.0/hedgeEvery) }

// hedgeTook takes in the time that a hedge to the peer took. Other RPCs say little about the next hedge, since they are
// mostly the cheap ones [heavy-queries, cache-hits].
func (p *Peer) hedgeTook(took time.Duration) { p.hedgeCost += (took - p.hedgeCost) / 4 }

// Overdue reports whether a call has waited long enough for this peer to ask a spare for a [Peer.Rescue]: well beyond both
// the delay and what the peer takes at best [far-shard].
func (p *Peer) Overdue(delay, waited time.Duration) bool {
	return waited/overdueAfter >= max(delay, p.lowest)
}

// Rescue reports whether the peer takes a hedge outside the budget. It does if its queue is short beside the time that the
// call has waited, so at once if it has none, however far away it is [hung-beside-far].
func (p *Peer) Rescue(waited, typical time.Duration) bool {
	queue := max(p.Cost(typical), p.hedgeCost) - noQueue*p.lowest
	return waited >= rescueAfter*queue
}
