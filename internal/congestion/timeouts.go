package congestion

import "time"

const (
	slowPeriod        deadlines = 2 // long enough that the timeouts of one stall are a minority
	conservativeLasts deadlines = 20
)

// timeoutMonitor finds out whether slow responses do harm. A queue that many nodes share looks just
// like a slow peer whose callers have long deadlines, except that the requests time out. If most
// requests time out during a period of slow responses, the controller enters conservative mode, in
// which the base latency cannot raise the target above the normal one.
type timeoutMonitor struct {
	deadline    time.Duration
	periodStart time.Time // zero unless the responses are slow
	atStart     outcomes
	lastHarm    time.Time // the end of the latest period in which most requests timed out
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

// record ends the current period, if there is one, and begins the next.
func (m *timeoutMonitor) record(now time.Time, totals outcomes) {
	succeeded, timedOut := totals.succeeded-m.atStart.succeeded, totals.timedOut-m.atStart.timedOut
	if !m.periodStart.IsZero() && timedOut > succeeded {
		m.lastHarm = now
	}
	m.periodStart, m.atStart = now, totals
}

func (m *timeoutMonitor) conservative(now time.Time) bool {
	return !m.lastHarm.IsZero() && inDeadlines(now.Sub(m.lastHarm), m.deadline) < conservativeLasts
}
