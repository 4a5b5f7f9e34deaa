package link

import "time"

const (
	// maxSuspicion is the longest that lost messages count against a peer with an idle connection.
	// Without that limit, an idle list would report the peer forever.
	maxSuspicion = 2 * time.Minute

	// A first suspicion ends sooner: firstSuspicion after the latest loss, but no sooner than
	// minOutage after the peer last worked. A stall takes MuteAfter to notice, so one stall keeps
	// a peer silent for less than the minute after which the alerts fire.
	firstSuspicion = 30 * time.Second
	minOutage      = time.Minute

	// slowReconnect is longer than a Run takes to replace a connection to a peer that is up.
	slowReconnect = 2 * time.Second
)

// suspicion is the timer of the state machine. It decides which event an idle connection is, after
// messages were lost: sent, and given up without a response.
//
// If no message follows, a peer that has recovered looks like one whose handlers still hang. So a
// suspicion ends early, but only once. A response resets the suspicion to its zero value.
type suspicion struct {
	active     bool
	lastWorked time.Time // before the first loss
	lastLoss   time.Time

	// unreachable is set if a dial has failed or waited since lastLoss. The peer was then dead or
	// frozen, so a new connection shows that it has recovered.
	unreachable bool
	// noEarlyEnd is set after one early end. It is also set for a peer that sends heartbeats.
	noEarlyEnd bool
}

// onLoss records lost messages.
func (s *suspicion) onLoss(now, lastWorked time.Time) {
	if !s.active {
		s.active, s.lastWorked = true, lastWorked
	}
	s.lastLoss, s.unreachable = now, false
}

// onDialFailed allows another early end, because a restart of the peer may have ended its hang.
func (s *suspicion) onDialFailed() { s.unreachable, s.noEarlyEnd = true, false }

// onConnect records a new connection, which has come that long after the previous one failed.
func (s *suspicion) onConnect(after time.Duration) {
	s.unreachable = s.unreachable || after >= slowReconnect
}

// onMissedHeartbeat records that the peer sends heartbeats, with which it can show its recovery.
func (s *suspicion) onMissedHeartbeat() { s.noEarlyEnd = true }

// onIdle returns the event for a connection that has lasted, and has no responses outstanding.
func (s *suspicion) onIdle(now time.Time) event {
	waited := now.Sub(s.lastLoss) >= firstSuspicion && now.Sub(s.lastWorked) > minOutage
	switch {
	case now.Sub(s.lastLoss) >= maxSuspicion: // or there was no loss, and lastLoss is the zero time
		*s = suspicion{}
		return alive
	case s.active && !s.noEarlyEnd && (waited || s.unreachable):
		// lastLoss stays, so the following events are idle until maxSuspicion has passed.
		s.active, s.noEarlyEnd = false, true
		return cleared
	default:
		return idle
	}
}
