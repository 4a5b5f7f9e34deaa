package multiraft

import "time"

// hangWatch decides when a Ready counts as hung.
//
// While a save hangs, Raft keeps every message that it wants to send, so each input costs memory.
// Once the Ready counts as hung, Step therefore drops the peers' messages, and observeLocked makes
// the log reject the requests.
type hangWatch struct {
	minTicks int           // ten election timeouts, so that a slow disk is not mistaken for a hung one
	minTime  time.Duration // the host's timeout, so that a shorter stall fails no request

	ticks     int       // during the current Ready
	firstTick time.Time // most Readys end before a tick, and so never read the clock
	hung      bool
}

// tick records a tick during a Ready, and reports whether a hang begins.
func (w *hangWatch) tick() (begins bool) {
	w.ticks++
	if w.ticks == 1 {
		w.firstTick = time.Now()
	}
	if w.hung || w.ticks < w.minTicks {
		return false
	}
	w.hung = time.Since(w.firstTick) >= w.minTime
	return w.hung
}

// reset records the end of a Ready.
func (w *hangWatch) reset() { w.ticks, w.hung = 0, false }
