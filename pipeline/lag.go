package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

const (
	checkInterval = time.Second // between two samples of a connection

	// overdueTicks is how many samples a message may wait to be sent, or for its response.
	overdueTicks = 7
)

// A sample is what a connection has done up to one moment.
type sample struct {
	traffic
	lag     lagSign // the worst since the previous sample
	missed  bool    // since the previous sample, a message was dropped or skipped instead of sent
	atRisk  bool    // a message has no response yet, and the next connection may not repeat it
	learner bool    // the peer is expected to lag while it catches up
}

// A lagSign shows that a peer does not keep up. Higher is worse.
type lagSign uint8

const (
	keepsUp lagSign = iota
	queuing         // a message has waited to be sent for a checkInterval, or half of MaxQueueTime
	late            // a message has reached MaxQueueTime or is overdue, or the backlog was dropped
)

// lagDetector makes the samples of a connection. It assumes that responses come in order, so it
// overlooks a few late ones that are overtaken.
type lagDetector struct {
	sent    history[uint64]
	added   history[sendq.Seq]
	backlog sendq.Backlog // at the previous tick
	worst   lagSign       // since the previous tick
}

// note records a sign of lag for the next sample.
func (d *lagDetector) note(sign lagSign) { d.worst = max(d.worst, sign) }

func (d *lagDetector) tick(t traffic, b sendq.Backlog) sample {
	d.sent.push(t.sent)
	d.added.push(b.Last)
	dropped := b.Dropped > d.backlog.Dropped
	overdue := t.answered < d.sent[overdueTicks] || b.Reaches(d.added[overdueTicks])
	if dropped || overdue {
		d.note(late)
	}
	if b.Reaches(d.added[1]) {
		d.note(queuing)
	}

	// Skipping is no sign of lag, because it also happens to a healthy peer that has just
	// connected.
	s := sample{
		traffic: t,
		lag:     d.worst,
		missed:  dropped || b.Skipped > d.backlog.Skipped,
		atRisk:  t.owing() || b.Oldest != 0,
	}
	d.backlog, d.worst = b, keepsUp
	return s
}

// history is the values of a counter at the latest ticks, newest first. Before the first tick the
// counter was 0.
type history[N ~uint64] [overdueTicks + 1]N

func (h *history[N]) push(now N) {
	copy(h[1:], h[:])
	h[0] = now
}
