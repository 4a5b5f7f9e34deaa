package pipeline

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
)

const (
	// lasting is how long a connection must live to end an outage. A peer that accepts connections
	// only to drop them is therefore treated like one that refuses them.
	lasting = time.Second

	// muteAfter is when a connection that owes responses and delivers no frame counts as stalled,
	// even if Timeout is longer and the connection stays open.
	muteAfter = 10 * time.Second

	// unusedAfter is how long a connection must carry no message for a reset to count as an idle
	// close. Load balancers close in that way.
	unusedAfter = 30 * time.Second

	// doubtLasts is how long unanswered messages count against a peer that owes nothing. Without
	// that limit, an idle list would report the peer forever.
	doubtLasts = 2 * time.Minute

	// missLasts is how long a missed write is remembered while the peer shows no sign of lag. Lag
	// takes seconds to notice, and the write may have been missed before that.
	missLasts = 30 * time.Second
)

// health is the state of a Run's connections, as the debug page, the metrics and the log show it.
// It decides nothing about the connections themselves.
//
// It is a plain value, which reads no clock and takes no lock. Its methods record what has
// happened, and return the lines to log. The caller then publishes Status.
type health struct {
	link.Status
	resumes    bool          // a new connection resends all that the peer lacks, as for a log
	grace      time.Duration // for a reconnect, during which Add still counts on the peer
	trust      trust
	unanswered time.Time // of the latest event ignored or stalled
	missed     time.Time // when the peer was last found to miss a write
	conn       connHealth
	log        logState
}

// connHealth is the part of health that starts afresh with each connection.
type connHealth struct {
	began, used time.Time
	last        traffic // at the previous check
	mute        stallDetector
	lags        bool // there has been a sign of lag since the peer was last heard
	proven      bool // the connection has lasted and worked, which ends an outage
}

// An ending is how a dial or a connection has ended.
type ending struct {
	cause  error
	worked bool // the connection got a response, or lasted and owed none
	idle   bool // the peer closed it because it was not in use, which is no failure
}

func newHealth(now time.Time, grace time.Duration) health {
	first := link.Status{Fault: errFirstDial, Worked: now, Expected: now.Add(grace)}
	return health{Status: first, grace: grace}
}

// apply makes the transition for an event.
func (h *health) apply(now time.Time, e event) {
	if e == ignored || e == stalled {
		h.unanswered = now
	}
	if e == quiet && now.Sub(h.unanswered) >= doubtLasts {
		e = heard
	}
	h.trust = transitions[h.trust][e]
	// A peer that has ignored one connection after another for a while is no better than a stalled
	// one.
	h.Stalled = h.trust == doubted && (h.Stalled || e == stalled || h.Silent(now))
}

// dialFailed records a dial that gave no connection.
func (h *health) dialFailed(now time.Time, cause error) ending {
	h.apply(now, broke)
	h.Fault, h.Failed = cause, now
	return ending{cause: cause}
}

// opened records a new connection.
func (h *health) opened(now time.Time) {
	h.conn = connHealth{began: now, used: now, mute: stallDetector{timeout: muteAfter, interval: checkInterval}}
	h.Open = true
	if h.trust <= retrying {
		h.Fault = nil
	} else {
		h.Fault = fmt.Errorf("the peer has connected, but has not been heard since this failure: %w", h.Fault)
	}
}

// check records a sample of an open connection. It is called once in each checkInterval.
func (h *health) check(now time.Time, s sample) []line {
	if h.conn.mute.tick(s.traffic) {
		h.apply(now, stalled)
		h.Fault = fmt.Errorf("%w for %v", errStalled, h.conn.mute.silent)
	}
	alive := h.recordProgress(now, s.traffic)
	h.recordLag(now, s, alive)
	return h.report(now, s)
}

// closed records the end of a connection, with its last sample.
func (h *health) closed(now time.Time, s sample, cause error) (ending, []line) {
	timedOut := errors.Is(cause, errStalled) || errors.Is(cause, os.ErrDeadlineExceeded)
	alive := false
	if !timedOut {
		alive = h.recordProgress(now, s.traffic)
	}
	h.recordLag(now, s, alive)
	if h.Lagging(now) && s.atRisk && !h.resumes {
		h.recordMiss(now)
	}
	h.Open, h.Fault, h.Failed = false, cause, now

	end := ending{cause: cause, worked: s.answered > 0 || h.conn.proven}
	if end.worked { // or a peer that drops every connection would always be expected back
		h.Expected = now.Add(h.grace)
	}
	closedByPeer := errors.Is(cause, io.EOF) || now.Sub(h.conn.used) >= unusedAfter
	switch {
	case timedOut:
		h.apply(now, stalled)
	case s.owing() && s.answered == 0:
		h.apply(now, ignored)
	case !s.owing() && h.conn.proven && closedByPeer:
		end.idle = true
	default:
		h.apply(now, broke)
	}
	return end, h.report(now, s)
}

// recordProgress records whether the connection has worked since the previous sample, and reports
// whether the peer was heard.
func (h *health) recordProgress(now time.Time, t traffic) (alive bool) {
	c := &h.conn
	lasted := now.Sub(c.began) >= lasting
	responded := t.answered > c.last.answered
	heartbeat := lasted && t.frames > c.last.frames
	if h.trust == doubted && t.owing() {
		heartbeat = false // a peer whose handler hangs may still send heartbeats
	}
	idle := lasted && !t.owing()
	c.last = t

	if responded {
		c.used = now
	}
	if responded || t.answered > 0 && !t.owing() {
		h.Responded = now
	}
	switch {
	case responded || heartbeat:
		h.apply(now, heard)
	case idle:
		h.apply(now, quiet)
	default:
		return false
	}
	if h.trust != doubted {
		h.Worked, h.Fault = now, nil
		c.proven = c.proven || idle || lasted && t.answered > 0
	}
	return responded || heartbeat
}

// recordLag records the signs of lag in a sample. A sign counts only once the peer is heard,
// because a peer that stays silent has stalled instead.
func (h *health) recordLag(now time.Time, s sample, alive bool) {
	c := &h.conn
	c.lags = c.lags || h.showsLag(now, s)
	if s.missed {
		h.recordMiss(now)
	}
	if !c.lags && !h.Lagging(now) && now.Sub(h.missed) >= missLasts {
		h.Misses = false
	}
	if c.lags && alive {
		h.Lagged, c.lags = now, false
	}
}

// showsLag reports whether a sample begins or prolongs a lag. A peer that has lost its backlog may
// take minutes to lose the next one, but it has not caught up while messages queue.
func (h *health) showsLag(now time.Time, s sample) bool {
	return s.lag == late || s.lag == queuing && h.Lagging(now)
}

// recordMiss records that the peer has missed a write, or may have.
func (h *health) recordMiss(now time.Time) { h.Misses, h.missed = true, now }
