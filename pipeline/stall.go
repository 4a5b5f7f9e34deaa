package pipeline

import "time"

// stallDetector finds a connection that owes responses and delivers no frame for a timeout. It
// counts the ticks of a time.Ticker, and reads no clock. A ticker drops the ticks that this process
// misses, so a pause counts as one interval.
type stallDetector struct {
	timeout, interval time.Duration

	last   traffic       // at the previous tick
	silent time.Duration // for at least this long
}

func newStallDetector(timeout time.Duration) *stallDetector {
	return &stallDetector{timeout: timeout, interval: min(max(timeout/16, time.Millisecond), time.Second)}
}

// tick reports whether the connection has stalled. Only a frame reduces the responses that are
// owed. If no frame has arrived, a response that was owed at the previous tick has therefore been
// owed for the whole interval.
func (s *stallDetector) tick(now traffic) bool {
	if s.last.owing() && now.owing() && now.frames == s.last.frames {
		s.silent += s.interval
	} else {
		s.silent = 0
	}
	s.last = now
	return s.silent >= s.timeout
}
