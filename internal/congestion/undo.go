package congestion

const (
	minStall deadlines = 0.35 // the shortest gap between responses that may be a stall

	// maxDrain is for how long slow responses can keep arriving after a stall or a burst. If they
	// arrive for longer, they show the peer's capacity.
	maxDrain deadlines = 1

	recoveredFactor = 1.2 // an RTT up to this multiple of the saved RTT has recovered
)

// undo restores the estimates after a stall or a short burst, as TCP restores its window after a
// spurious timeout. Without undo, the limit of a distant or slow peer would take seconds to grow
// back. Under light traffic it would not grow back at all, and would throttle the next load.
//
// After a stall, the slow responses arrive together, and then the RTT recovers. A peer with a low
// capacity spreads its slow responses out instead. Its limit stays low, or every idle period would
// let the next burst flood that peer.
//
// A gap is not a stall if the saved estimates come from an overload. A peer that responds in
// batches has a gap before each batch, so the estimates of one moment would keep returning.
type undo struct {
	saved           estimates
	savedInOverload bool

	// Since the estimates were saved.
	stalled bool
	drain   deadlines // for how long slow responses have arrived; a gap counts as at most minStall
}

// update takes a sample and the estimates e that it has led to. It may restore a part of e. Unless
// slow responses are still draining, it then saves e.
func (u *undo) update(s sample, appLimited bool, e *estimates) {
	recovered := s.rtt <= recoveredFactor*u.saved.base.smoothed.rtt
	if !u.stalled && !u.savedInOverload && !recovered && s.gap >= minStall {
		u.stalled, u.drain = true, 0
	}
	switch {
	case u.stalled && recovered:
		e.base = u.saved.base
		e.limit.messages = max(e.limit.messages, u.saved.limit.messages)
		*u = undo{saved: *e}
	case !appLimited || s.overloaded:
		u.drain += min(s.gap, minStall)
		if u.drain > maxDrain {
			*u = undo{saved: *e, savedInOverload: s.overloaded}
		}
	case u.stalled || s.inFlight == 0: // the peer has caught up
		e.limit.messages = max(e.limit.messages, u.saved.limit.messages)
		*u = undo{saved: *e}
	default: // the sample may be a lucky one at the start of an overload, so nothing is restored
		*u = undo{saved: *e}
	}
}
