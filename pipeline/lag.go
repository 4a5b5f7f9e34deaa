package pipeline

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

const (
	checkInterval = time.Second // between the ticks of a lagDetector
	overdueTicks  = 7           // a message is overdue when it has waited this long to be sent, or for its response
)

// lagDetector finds the signs that a peer does not keep up. It assumes that responses come in order, so it overlooks a few
// that are overtaken.
type lagDetector struct {
	sent    history[uint64]
	added   history[sendq.Seq]
	dropped uint64 // at the previous tick
}

// lagSigns is what was found during one checkInterval.
type lagSigns struct {
	behind  bool // a message has waited for MaxQueueTime
	overdue bool // a message is overdue
	dropped bool // the backlog has lost messages
	queuing bool // a message has waited to be sent for the whole interval, or for half of MaxQueueTime
}

func (s lagSigns) or(t lagSigns) lagSigns {
	return lagSigns{s.behind || t.behind, s.overdue || t.overdue, s.dropped || t.dropped, s.queuing || t.queuing}
}

func (d *lagDetector) tick(t traffic, b sendq.Backlog) lagSigns {
	d.sent.push(t.sent)
	d.added.push(b.Last)
	unsentFor := func(ticks int) bool { return b.Reaches(d.added[ticks]) }
	signs := lagSigns{
		overdue: t.answered < d.sent[overdueTicks] || unsentFor(overdueTicks),
		dropped: b.Dropped > d.dropped,
		queuing: unsentFor(1),
	}
	d.dropped = b.Dropped
	return signs
}
