package link

import "time"

const (
	// doubtLasts is the longest that unanswered messages count against a peer that owes nothing.
	// Without that limit, an idle list would report the peer forever.
	doubtLasts = 2 * time.Minute

	// A first doubt ends sooner: firstDoubtLasts after the unanswered messages, but no sooner than
	// leastOutage after the peer last worked. A stall takes MuteAfter to notice, so one stall keeps
	// a peer silent for less than the minute after which the alerts fire.
	firstDoubtLasts = 30 * time.Second
	leastOutage     = time.Minute

	// awayAfter is longer than a Run takes to replace a connection to a peer that is up.
	awayAfter = 2 * time.Second
)

// doubt decides when to stop holding unanswered messages against a peer whose new connection owes
// nothing. If no message follows, a peer that has recovered looks like one whose handlers still
// hang. So the peer is pardoned soon, but only once.
//
// The zero doubt is that of a peer that has responded since.
type doubt struct {
	open       bool      // messages are held against the peer
	worked     time.Time // when the peer last worked before the first of them
	unanswered time.Time // when the latest of them was given up
	away       bool      // the peer has been unreachable since, as a frozen or dead one is
	strict     bool      // it has had its pardon, or can clear itself with a heartbeat
}

// raise records unanswered messages.
func (d *doubt) raise(now, worked time.Time) {
	if !d.open {
		d.open, d.worked = true, worked
	}
	d.unanswered, d.away = now, false
}

// dialFailed records that the peer is unreachable. A restart may have ended its hang, so it can be
// pardoned again.
func (d *doubt) dialFailed() { d.away, d.strict = true, false }

// connected records a new connection, which has come so long after the previous one failed. A dial
// that had to wait shows that the peer was unreachable.
func (d *doubt) connected(after time.Duration) { d.away = d.away || after >= awayAfter }

// missedHeartbeat records that a heartbeat was overdue. A peer that sends heartbeats needs no
// pardon, because it can clear itself on an idle connection.
func (d *doubt) missedHeartbeat() { d.strict = true }

// expired reports whether the unanswered messages are too old to count at all.
func (d *doubt) expired(now time.Time) bool { return now.Sub(d.unanswered) >= doubtLasts }

// pardon closes the doubt if it is time to, and reports whether it has.
func (d *doubt) pardon(now time.Time) bool {
	waited := now.Sub(d.unanswered) >= firstDoubtLasts && now.Sub(d.worked) > leastOutage
	if !d.open || d.strict || !d.away && !waited {
		return false
	}
	d.open, d.strict = false, true
	return true
}
