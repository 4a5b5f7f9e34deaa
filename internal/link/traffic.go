package link

import "time"

// Traffic is the counters of a connection.
type Traffic struct {
	Sent, Answered uint64 // messages; Answered is never above Sent
	Frames         uint64 // that show the peer to be working
	Sending        bool   // a Send is in progress, so a response is owed whatever the counts
	Overdue        Overdue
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

// InFlight returns the number of messages that have no response yet.
func (t Traffic) InFlight() int { return int(t.Sent - t.Answered) }

// Owing reports whether the peer owes a response.
func (t Traffic) Owing() bool { return t.Sent > t.Answered || t.Sending }
