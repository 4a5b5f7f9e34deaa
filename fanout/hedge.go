package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// hedging is the state of a Call or Gather that holds peers back. It decides when to hedge, and leaves whom to its planner.
// It is guarded by flight.mu.
type hedging struct {
	planner planner
	order   []adaptive.Candidate // the peers that the call may use
	delay   time.Duration
	timer   waitlist.Timer // nil while it has nothing to do

	hedgedAt time.Duration // of the last hedge, since the start of the call
	paid     bool          // that hedge was charged to the budget
}

// planner is the part of a hedged call that knows its quorums. Sets are of peer.member.
type planner interface {
	// rankQuorums takes in the costs in hedging.order, and moves the peers to avoid to the end of each quorum's order.
	rankQuorums(trial bool)
	// planHedgeLocked returns the peers that a hedge would call now, or nil if none would help.
	planHedgeLocked() set
	// sendPlanLocked calls the peers of the latest plan.
	sendPlanLocked(picks set, why Attempt)
	// dropPlanLocked forgets it instead.
	dropPlanLocked()
}

func validateHedge(hedge time.Duration, adaptive bool) *Error {
	switch {
	case hedge < 0:
		return invalidOption("Hedge is negative: " + hedge.String())
	case adaptive && hedge == waitlist.Forever:
		return invalidOption("Adaptive cannot be combined with a Hedge of Forever")
	}
	return nil
}

func (f *flight[P, T]) armHedgeLocked(now time.Duration) {
	if h := f.hedging; h.delay != waitlist.Forever {
		h.timer = f.group.clock.AfterFunc(f.nextHedge(now), f.onHedge)
	}
}

func (f *flight[P, T]) onHedge() {
	if !f.undecided() || f.checkDeadlines() {
		return
	}
	f.mu.Lock()
	defer f.unlockAndSend()
	if !f.undecided() {
		return
	}
	h, now := f.hedging, f.elapsed()
	if f.adaptive {
		f.reorder(false)
	}
	switch picks := h.planner.planHedgeLocked(); {
	case picks == nil && !f.adaptive:
		h.timer = nil
		return
	case picks == nil: // other calls must learn that these peers are late, or they would all be rescued by them
		f.blameLocked(now, (*adaptive.Peer).Unanswered)
	case !f.adaptive || f.admitHedgeLocked(picks, now):
		f.group.hedges.sent.Add(1)
		h.planner.sendPlanLocked(picks, AttemptHedge)
	default:
		h.planner.dropPlanLocked()
	}
	h.timer.Reset(f.nextHedge(now))
}

// endHedgingLocked stops the timer, and tells the group how the call went. The RPCs that were used are marked.
func (f *flight[P, T]) endHedgingLocked() {
	if timer := f.hedging.timer; timer != nil {
		timer.Stop()
	}
	served, won := f.err == nil, false
	for p := range f.all {
		served, won = served || p.used, won || p.used && p.attempt == AttemptHedge
	}
	if won && f.err == nil {
		f.group.hedges.won.Add(1)
	}
	if f.adaptive {
		f.learnLocked(served)
	}
}
