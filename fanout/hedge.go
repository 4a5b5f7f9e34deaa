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
	ticking bool             // false once a tick has found that no hedge would help

	hedgedAt time.Duration // the time of the last hedge, since the start of the call
}

// planner is the part of a hedged call that knows the call's quorums. The elements of its sets are
// values of leg.member.
type planner interface {
	// rankQuorums reads the costs in hedging.order, and moves the peers to avoid to the end of each
	// quorum's order.
	rankQuorums(trial bool)
	// planHedgeLocked returns the peers that a hedge would call now, or nil if no hedge would help.
	// A Call needs either all of the picks or none, and also returns the spares that it can fall
	// back on. A Gather can use each pick separately, and returns no spares.
	planHedgeLocked() (picks, spares set)
	// sendLocked calls peers.
	sendLocked(picks set, why Attempt)
	// tallySuccessesLocked records in the list's tally the responses that are not yet recorded there.
	tallySuccessesLocked()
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

// armHedgeLocked schedules the next tick of the hedge timer. now is the time since the start of the
// call.
func (f *flight[P, T]) armHedgeLocked(now time.Duration) {
	h := f.hedging
	h.ticking = true
	if f.adaptive {
		f.after(adaptive.Wait(h.delay, now, f.timeLeft(now)), f.hedgeLocked)
	} else if h.delay != waitlist.Forever {
		f.after(h.delay, f.hedgeLocked)
	}
}

// hedgeLocked handles one tick of the hedge timer. It sends a hedge if one would help and is
// admitted.
func (f *flight[P, T]) hedgeLocked() {
	h, now := f.hedging, f.elapsed()
	if f.adaptive {
		f.reorder(false)
	}
	picks, spares := h.planner.planHedgeLocked()
	switch {
	case picks == nil && !f.adaptive:
		h.ticking = false
		return
	case picks == nil:
		// No spare is left. Record that the awaited peers are late, or other calls would all
		// choose them for a rescue.
		f.blameLocked(now, (*adaptive.Peer).Unanswered)
	case f.adaptive:
		picks = f.admitHedgeLocked(picks, spares, now)
	}
	if picks.len() > 0 {
		f.group.hedges.sent.Add(1)
		h.planner.sendLocked(picks, AttemptHedge)
	}
	f.armHedgeLocked(now)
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
