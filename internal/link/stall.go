package link

import "time"

// StallDetector finds a connection that owes responses and delivers no frame for a timeout. It
// counts the ticks of a time.Ticker, and reads no clock. A ticker drops the ticks that this process
// misses, so a pause counts as one interval.
type StallDetector struct {
	timeout, Interval time.Duration

	last   Traffic       // at the previous tick
	silent time.Duration // for at least this long
}

// NewStallDetector returns a detector whose Tick must be called once in each Interval.
func NewStallDetector(timeout time.Duration) *StallDetector {
	return &StallDetector{timeout: timeout, Interval: min(max(timeout/16, time.Millisecond), time.Second)}
}

// Tick reports whether the connection has stalled. Only a frame reduces the responses that are
// owed. If no frame has arrived, a response that was owed at the previous tick has therefore been
// owed for the whole interval.
func (s *StallDetector) Tick(now Traffic) bool {
	if s.last.Owing() && now.Owing() && now.Frames == s.last.Frames {
		s.silent += s.Interval
	} else {
		s.silent = 0
	}
	s.last = now
	return s.silent >= s.timeout
}
