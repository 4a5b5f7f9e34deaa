package pipeline

const (
	stallSilence = 0.35 // the share of Deadline without any response that may be a stall
	nearUsual    = 1.2  // a round trip up to this multiple of the earlier one is as before

	// maxStallDrain is the share of Deadline for which slow responses can keep arriving after a
	// stall. If they arrive for longer, they show what the peer can serve.
	maxStallDrain = 1.0
)

// estimates is what a pace has concluded about its peer.
type estimates struct {
	plateau plateau
	limit   flightLimit
}

// stallMemory undoes what a stall or a short burst has done to the estimates. Without it, the limit
// of a distant or slow peer would take seconds to grow back. Under light traffic it would not grow
// back at all, and would throttle the next load.
//
// After a stall, the slow responses arrive together, and then the round trip is as before. A peer
// that serves few messages spreads its slow responses out. Its limit stays low, or every lull would
// let the next burst flood that peer.
//
// Estimates from an overload are not brought back after a silence. A peer that responds in batches
// is silent before each batch, so the estimates of one moment would keep returning.
type stallMemory struct {
	before     estimates
	overloaded bool // before was measured in an overload

	// Since before was taken.
	stalled bool
	drain   float64 // for how long slow responses have arrived, with each silence cut short
}

// revise records a measurement and the estimates that it has led to, and may restore earlier ones.
func (s *stallMemory) revise(m measurement, keepsUp bool, e *estimates) {
	usual := s.before.plateau.recent.roundTrip
	asBefore := m.roundTrip <= nearUsual*usual
	if !s.stalled && !s.overloaded && !asBefore && m.silence >= stallSilence {
		s.stalled, s.drain = true, 0
	}
	switch {
	case s.stalled && asBefore:
		e.plateau = s.before.plateau
		e.limit.messages = max(e.limit.messages, s.before.limit.messages)
		*s = stallMemory{before: *e}
		return
	case !keepsUp || m.overloaded:
		if s.drain += min(m.silence, stallSilence); s.drain <= maxStallDrain {
			return
		}
	case s.stalled || m.inFlight == 0: // otherwise it may be a lucky moment as an overload begins
		e.limit.messages = max(e.limit.messages, s.before.limit.messages)
	}
	*s = stallMemory{before: *e, overloaded: m.overloaded}
}
