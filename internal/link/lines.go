package link

import (
	"log/slog"
	"time"
)

// logInterval is the least time between two warnings about one outage, or about a peer that lags.
const logInterval = 10 * time.Second

// A Line is one line for the Logger of a Run.
type Line struct {
	Level    slog.Level
	Msg      string
	Failures int   // left out if 0
	Err      error // left out if nil
}

// logState is the part of Health that remembers what has been logged.
type logState struct {
	failures            int // of the current outage
	failedLine, lagLine time.Time
	saidMisses          bool // a line has reported the peer's present Misses
}

// report returns the lines that are due after a sample.
func (h *Health) report(now time.Time, s Sample) (lines []Line) {
	if h.conn.proven && h.log.failures > 0 {
		lines = append(lines, Line{Level: slog.LevelInfo, Msg: "reconnected", Failures: h.log.failures})
		h.log.failures = 0
	}

	// That the peer has begun to miss writes is logged at once, since the Run may end before the
	// next line is due. Otherwise a line needs a new sign of lag and a new response.
	news := h.Misses && !h.log.saidMisses && !h.Responded.IsZero()
	due := now.Sub(h.log.lagLine) >= logInterval && h.showsLag(now, s) && h.Responded.After(h.log.lagLine)
	h.log.saidMisses = h.log.saidMisses && h.Misses
	if !h.Lagging(now) || !news && !due {
		return lines
	}
	h.log.lagLine, h.log.saidMisses = now, h.Misses
	msg := "peer is lagging, but is still sent every request"
	if h.Misses {
		msg = "peer is lagging, and misses the requests that succeed without it"
	}
	level := slog.LevelWarn
	if s.Learner {
		level = slog.LevelDebug
	}
	return append(lines, Line{Level: level, Msg: msg})
}

// ReportEnd returns the line for the end of a dial or a connection, if one is due. The last failure
// of a Run may have lost messages, so it always gets a line.
func (h *Health) ReportEnd(now time.Time, end Ending, last bool) []Line {
	if end.idle {
		return []Line{{Level: slog.LevelDebug, Msg: "idle connection closed", Err: end.Cause}}
	}
	h.log.failures++
	// The first failure of an outage is logged at once. The redials after it would flood the log.
	if h.log.failures > 1 && !last && now.Sub(h.log.failedLine) < logInterval {
		return nil
	}
	h.log.failedLine = now
	return []Line{{Level: slog.LevelWarn, Msg: "connection failed", Failures: h.log.failures, Err: end.Cause}}
}
