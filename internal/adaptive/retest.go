package adaptive

import "time"

// This file is the last resort of a call that is denied a hedge. Budgets and costs change only with calls, so under thin
// traffic they could long keep a peer that has recovered from showing it. A retest is a peer's first hedge after a pause.
// Busy traffic leaves no such pause, so retests cannot prolong an overload [herding].
const (
	retestAfter = 5 * time.Second

	// A caller may cancel without having given a deadline, as net/http's do, so an overdue call cannot wait for half of that.
	desperateAfter = 500 * time.Millisecond
)

type retest struct {
	hedgedAt time.Time     // when the peer last got a hedge
	slowest  time.Duration // its slowest RPC since its last retest
}

// Desperate reports whether a call may ask for a [Peer.LastResort]: once it has used half its time, or has waited long.
func Desperate(waited, left time.Duration, overdue bool) bool {
	return waited >= min(left, retestAfter) || overdue && waited >= desperateAfter
}

// LastResort reports whether the peer takes a hedge that was denied: as a retest, or because it has been prompt since one.
func (p *Peer) LastResort(waited time.Duration, now time.Time) bool {
	return p.retest.due(now) || waited/rescueAfter >= p.retest.slowest
}

func (r *retest) due(now time.Time) bool { return now.Sub(r.hedgedAt).Abs() >= retestAfter } // a clock may be set back

// hedged notes that the peer gets a hedge.
func (r *retest) hedged(now time.Time) {
	if r.due(now) {
		r.slowest = 0
	}
	r.hedgedAt = now
}

// observe takes in an RPC that was served, or else has taken at least so long.
func (r *retest) observe(rpc RPC) { r.slowest = max(r.slowest, rpc.Took) }
