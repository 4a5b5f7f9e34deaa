package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/adaptive"
)

// hedging is the state of a Call or Gather that holds some peers back. It decides when to hedge,
// and its planner decides which peers to hedge to. It is guarded by flight.mu.
type hedging struct {
	planner planner
	order   []adaptive.Candidate // the peers that the call may use
	delay   time.Duration
	timers  []waitlist.Timer // see after

	// ticking becomes false when a tick finds that no hedge would help. With Adaptive it stays
	// true, because such a tick still records that the awaited peers are late.
	ticking bool

	bounded  bool          // the delay is the quorum bound; see adaptive.Pacer.Bounded
	denied   bool          // Adaptive has held back a hedge
	hedgedAt time.Duration // the time of the last hedge, since the start of the call
}

// planner is the part of a hedged call that knows the call's quorums. The elements of its sets are
// the Member fields of hedging.order: leg.member for a Call, and leg.peer for a Gather.
type planner interface {
	// rankQuorums reads the costs in hedging.order, and moves the peers to avoid to the end of each
	// quorum's order.
	rankQuorums(trial bool)
	// planHedgeLocked returns the hedge that the call would send now.
	planHedgeLocked() hedgePlan
	// sendLocked calls peers.
	sendLocked(picks set, why Attempt)
	// tallySuccessesLocked records the successes that the list's tally does not have yet.
	tallySuccessesLocked()
}

// hedgePlan is a hedge that a call wants to send. Its sets are only read.
type hedgePlan struct {
	// picks are the peers to call. It is nil if no hedge would help.
	picks set
	// allOrNone is set for a Call, whose picks serve one quorum together, as the peers of a zone
	// do. The picks of a Gather serve different items, so one that is denied must not hold up the
	// rest.
	allOrNone bool
	// useful are the peers that the last resort may call. They include the picks. A Call adds all
	// other spares that can still contribute to its quorum.
	useful set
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

// after calls stepLocked after the delay d, with f.mu held. It skips the step if the call is
// decided or out of time by then.
func (f *flight[P, T]) after(d time.Duration, stepLocked func()) {
	f.hedging.timers = append(f.hedging.timers, f.group.clock.AfterFunc(d, func() {
		if !f.counting() {
			return
		}
		f.endIfExpired()
		f.mu.Lock()
		defer f.unlockAndSend()
		if f.counting() {
			stepLocked()
		}
	}))
}

// armHedgeLocked schedules the next tick of the hedge timer.
func (f *flight[P, T]) armHedgeLocked(callAge time.Duration) {
	h := f.hedging
	h.ticking = true
	if f.adaptive {
		f.after(adaptive.Wait(h.delay, callAge, f.timeLeft(callAge)), f.hedgeLocked)
	} else if h.delay != waitlist.Forever {
		f.after(h.delay, f.hedgeLocked)
	}
}

// hedgeLocked handles one tick of the hedge timer. It sends a hedge if one would help and is
// admitted.
func (f *flight[P, T]) hedgeLocked() {
	h, callAge := f.hedging, f.elapsed()
	var picks set
	if f.adaptive {
		picks = f.adaptiveHedgeLocked(callAge)
	} else {
		picks = h.planner.planHedgeLocked().picks
		if picks == nil {
			h.ticking = false
			return
		}
	}
	if picks.len() > 0 {
		f.group.hedges.sent.Add(1)
		h.planner.sendLocked(picks, AttemptHedge)
	}
	f.armHedgeLocked(callAge)
}

// endHedgingLocked stops the timers, and records in the group how the call went. The RPCs that were
// used must already be marked.
func (f *flight[P, T]) endHedgingLocked() {
	for _, timer := range f.hedging.timers {
		timer.Stop()
	}
	served, won := f.err == nil, false
	for l := range f.allLegs {
		served, won = served || l.used, won || l.used && l.attempt == AttemptHedge
	}
	if won && f.err == nil {
		f.group.hedges.won.Add(1)
	}
	if f.adaptive {
		f.learnLocked(served)
	}
}
