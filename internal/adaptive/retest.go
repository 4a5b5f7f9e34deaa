package adaptive

import "time"

// This file is the last resort of a call that is refused a hedge. Budgets and costs change only with calls, so under thin
// traffic they could long keep a peer that has recovered from showing it. Time therefore earns each peer retests.
const (
	retestEvery = 5 * time.Second
	maxRetests  = 12 // that a peer saves up

	// Busier traffic probes the peer and refills its budget, and retests would only prolong an overload [herding]. It gets
	// them only when the budget has paid for nothing in a long time.
	thinTraffic = 100 * time.Millisecond // between calls
	staleBudget = 30 * time.Second
)

type retests struct {
	used    time.Time     // those earned until then are spent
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
	if later := time.Duration(p.Calls - as.Calls); later*thinTraffic > waited && now.Sub(p.paidAt) < staleBudget {
		return false
	}
	if saved := time.Duration(min(max(as.Items, 1), maxRetests)) * retestEvery; r.used.IsZero() || now.Sub(r.used) > saved {
		r.used = now.Add(-saved)
	}
	if now.Sub(r.used) < retestEvery {
		return false
	}
	r.used, r.pending, as.retest = r.used.Add(retestEvery), true, true
	return true
}

// observe takes in an RPC that was served, or else has taken at least so long.
func (r *retests) observe(rpc RPC, served bool) {
	if r.pending && served && rpc.Backup {
		r.slowest, r.pending = max(rpc.Took, resolution), false
	} else if r.slowest > 0 {
		r.slowest = max(r.slowest, rpc.Took)
	}
}
