package pipeline

import (
	"log/slog"
	"time"
)

// logInterval is the least time between two warnings about one outage, or about a peer that lags.
const logInterval = 10 * time.Second

// A line is one line of the log.
type line struct {
	level    slog.Level
	msg      string
	failures int   // left out if 0
	err      error // left out if nil
}

// logState is the part of health that remembers what has been logged.
type logState struct {
	failures            int // of the current outage
	failedLine, lagLine time.Time
	saidMisses          bool // a line has reported the peer's present Misses
}

// report returns the lines that are due after a sample.
func (h *health) report(now time.Time, s sample) (lines []line) {
	if h.conn.proven && h.log.failures > 0 {
		lines = append(lines, line{level: slog.LevelInfo, msg: "reconnected", failures: h.log.failures})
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
	msg := "peer is lagging, but is still sent every write"
	if h.Misses {
		msg = "peer is lagging, and misses the writes that succeed without it"
	}
	level := slog.LevelWarn
	if s.learner {
		level = slog.LevelDebug
	}
	return append(lines, line{level: level, msg: msg})
}

// reportEnd returns the line for the end of a dial or a connection, if one is due. The last failure
// of a Run may have lost messages, so it always gets a line.
func (h *health) reportEnd(now time.Time, end ending, last bool) []line {
	if end.idle {
		return []line{{level: slog.LevelDebug, msg: "idle connection closed", err: end.cause}}
	}
	h.log.failures++
	if h.log.failures > 1 && !last && now.Sub(h.log.failedLine) < logInterval {
		return nil
	}
	h.log.failedLine = now
	return []line{{level: slog.LevelWarn, msg: "connection failed", failures: h.log.failures, err: end.cause}}
}
