package congestion

import "time"

const (
	slowPeriod        deadlines = 2 // long enough that the timeouts of one stall are a minority
	conservativeLasts deadlines = 20
	futileAfter       deadlines = 10 // long enough for conservative mode to drain a shared queue
)

// timeoutMonitor finds out whether slow responses do harm. A queue that many nodes share looks just
// like a slow peer whose callers have long deadlines, except that the requests time out. If most
// requests time out during a period of slow responses, the controller enters conservative mode, in
// which the base latency cannot raise the target above the normal one.
//
// The mode assumes that a queue is the cause. If the peer has none, the limit falls to a few
// messages. The accepted requests then time out because they wait for room, which would renew the
// mode forever. So the mode ends if the responses stay slow for futileAfter without a break, but
// arrive within the deadline. If the RTT dips now and then, the mode can still last.
type timeoutMonitor struct {
	deadline    time.Duration
	periodStart time.Time // zero unless the responses are slow
	slowSince   time.Time // when the responses last became slow; a new period does not reset it
	atStart     outcomes
	lastHarm    time.Time // the end of the latest period that began or renewed the mode, or zero
}

// outcomes are the running totals of a list.
type outcomes struct{ succeeded, timedOut uint64 }

// tick records whether the responses are slow, and reports whether a period begins or ends. The
// caller must then call record.
func (m *timeoutMonitor) tick(now time.Time, slow bool) bool {
	if !slow {
		m.periodStart = time.Time{}
		return false
	}
	return m.periodStart.IsZero() || inDeadlines(now.Sub(m.periodStart), m.deadline) >= slowPeriod
}

// record ends the current period, if there is one, and begins the next. rtt is the average RTT.
func (m *timeoutMonitor) record(now time.Time, totals outcomes, rtt deadlines) {
	succeeded, timedOut := totals.succeeded-m.atStart.succeeded, totals.timedOut-m.atStart.timedOut
	switch {
	case m.periodStart.IsZero():
		m.slowSince = now
	case inDeadlines(now.Sub(m.slowSince), m.deadline) >= futileAfter && rtt <= 1:
		// The mode must end, and not just pause. With group commit, a higher limit shortens the
		// RTT, and a mode that then resumed would lower the limit again.
		m.lastHarm = time.Time{}
	case timedOut > succeeded:
		m.lastHarm = now
	}
	m.periodStart, m.atStart = now, totals
}

func (m *timeoutMonitor) conservative(now time.Time) bool {
	return !m.lastHarm.IsZero() && inDeadlines(now.Sub(m.lastHarm), m.deadline) < conservativeLasts
}
