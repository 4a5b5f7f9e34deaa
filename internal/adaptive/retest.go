package adaptive

import "time"

// This file is the last resort of a call that is refused a hedge. Budgets and costs change only with calls, so under thin
// traffic they could long keep a peer that has recovered from showing it. Time therefore earns each peer retests.
const (
	retestEvery = 5 * time.Second
	maxRetests  = 12 // that a peer saves up

	// Busy traffic probes the peer and refills its budget, and retests would only prolong an overload [herding]. So each
	// call uses up some of the time that earns them, unless the budget has paid for nothing in a long time.
	timePerCall = 100 * time.Millisecond
	staleBudget = 30 * time.Second
)

type retests struct {
	used    time.Time     // those earned until then are spent
	calls   int           // that have named the peer, and are not yet in used
	pending bool          // the peer has not served the last one
	slowest time.Duration // its highest latency since it served one; 0 if it never has
}

// Desperate reports whether a call may ask for a [Peer.LastResort]: once it has used half its time, or has waited long.
func Desperate(waited, left time.Duration) bool { return waited >= min(left, retestEvery) }

// LastResort reports whether the peer takes a hedge that was refused: as a retest, or because it has been prompt since it
// served one. A call with several items for the peer may use saved retests, since that many calls would have probed it.
func (p *Peer) LastResort(as *Candidate, waited time.Duration, now time.Time) bool {
	r := &p.retest
	if r.slowest > 0 && waited/rescueAfter >= r.slowest {
		return true
	}
	earned := min(p.earnRetests(now), time.Duration(max(as.Items, 1))*retestEvery)
	if earned < retestEvery {
		return false
	}
	r.used, r.pending, as.retest = now.Add(retestEvery-earned), true, true
	return true
}

// earnRetests brings the time that the peer has saved up for retests up to date, and returns it.
func (p *Peer) earnRetests(now time.Time) time.Duration {
	r := &p.retest
	saved := now.Sub(r.used)
	if r.used.IsZero() {
		saved = retestEvery
	}
	if now.Sub(p.paidAt) < staleBudget {
		saved -= time.Duration(r.calls) * timePerCall
	}
	saved = min(max(saved, 0), maxRetests*retestEvery)
	r.used, r.calls = now.Add(-saved), 0
	return saved
}

// observe takes in an RPC that was served, or else has taken at least so long.
func (r *retests) observe(rpc RPC, served bool) {
	if r.pending && served && rpc.Backup {
		r.slowest, r.pending = max(rpc.Took, resolution), false
	} else if r.slowest > 0 {
		r.slowest = max(r.slowest, rpc.Took)
	}
}
