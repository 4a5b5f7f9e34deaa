package link

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

const (
	CheckInterval = time.Second // between two samples of a connection

	// overdueTicks is how many samples a message may wait to be sent, or for its response.
	overdueTicks = 7
)

// A Sample is what a connection has done up to one moment.
type Sample struct {
	Traffic
	lag     LagSign // the worst since the previous sample
	missed  bool    // since the previous sample, a message was dropped or skipped instead of sent
	atRisk  bool    // a message has no response yet, and the next connection may not repeat it
	Learner bool    // the peer is expected to lag while it catches up
}

// A LagSign shows that a peer does not keep up. Higher is worse.
type LagSign uint8

const (
	KeepsUp LagSign = iota
	Queuing         // a message has waited to be sent for a CheckInterval, or half of MaxQueueTime
	Late            // a message has reached MaxQueueTime or is overdue, or the backlog was dropped
)

// LagDetector makes the samples of a connection. It assumes that responses come in order, so it
// overlooks a few late ones that are overtaken.
type LagDetector struct {
	sent    history[uint64]
	added   history[sendq.Seq]
	backlog sendq.Backlog // at the previous tick
	worst   LagSign       // since the previous tick
}

// Note records a sign of lag for the next sample.
func (d *LagDetector) Note(sign LagSign) { d.worst = max(d.worst, sign) }

// Tick returns the next sample. It is called once in each CheckInterval.
func (d *LagDetector) Tick(t Traffic, b sendq.Backlog) Sample {
	d.sent.push(t.Sent)
	d.added.push(b.Last)
	dropped := b.Dropped > d.backlog.Dropped
	// A message is overdue if it was sent overdueTicks ago and has no response, or if it was added
	// that long ago and is still queued.
	overdue := t.Answered < d.sent[overdueTicks] || b.Reaches(d.added[overdueTicks])
	if dropped || overdue {
		d.Note(Late)
	}
	if addedByLastTick := d.added[1]; b.Reaches(addedByLastTick) {
		d.Note(Queuing)
	}

	// Skipping is no sign of lag, because it also happens to a healthy peer that has just
	// connected.
	s := Sample{
		Traffic: t,
		lag:     d.worst,
		missed:  dropped || b.Skipped > d.backlog.Skipped,
		atRisk:  t.Owing() || b.Oldest != 0,
	}
	d.backlog, d.worst = b, KeepsUp
	return s
}

// Overdue is the latest run of responses that each took longer than the Deadline of their Run.
type Overdue struct {
	first, last time.Time // first is zero once a timely response has ended the run
}

// Record records a response, and whether it was overdue.
func (o *Overdue) Record(now time.Time, overdue bool) {
	switch {
	case !overdue:
		o.first = time.Time{}
	case o.first.IsZero():
		o.first, o.last = now, now
	default:
		o.last = now
	}
}

// Lately reports whether any recent response was overdue.
func (o Overdue) Lately(now time.Time) bool { return now.Sub(o.last) < lately }

// Always reports whether every recent response was overdue, for longer than a stall explains.
func (o Overdue) Always(now time.Time) bool {
	return o.Lately(now) && !o.first.IsZero() && o.last.Sub(o.first) >= overdueTicks*CheckInterval
}

// history is the values of a counter at the latest ticks, newest first. Before the first tick the
// counter was 0.
type history[N ~uint64] [overdueTicks + 1]N

func (h *history[N]) push(now N) {
	copy(h[1:], h[:])
	h[0] = now
}
