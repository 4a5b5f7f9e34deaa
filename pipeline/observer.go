package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/waitlist-go/waitlist/internal/sendq"
)

const (
	// lasting is how long a connection must live to end an outage. A peer that accepts connections only to drop them is
	// therefore treated like one that refuses them.
	lasting = time.Second

	// muteAfter is when a connection that owes responses and delivers no frame stops counting as working, even if Timeout
	// is longer.
	muteAfter = 10 * time.Second

	// unusedAfter is how long a connection must carry no message for a reset to count as an idle close. Load balancers
	// close in that way.
	unusedAfter = 30 * time.Second
)

// observer judges one connection for the status and the log of its Run. It decides nothing about the connection itself.
type observer struct {
	status *status
	log    *reporter

	began, used time.Time
	last        traffic // at the previous check
	mute        stallDetector
	lag         lagDetector

	behind   bool // the connection was found behind since the previous check
	suspect  bool // there was a sign of lag since the last frame
	unlogged bool // the log has yet to say that the peer lost a backlog
	proven   bool // the connection has ended any outage
}

func newObserver(s *status, log *reporter) *observer {
	s.opened()
	now := time.Now()
	return &observer{status: s, log: log, began: now, used: now, mute: stallDetector{timeout: muteAfter, interval: checkInterval}}
}

// check is called once in each checkInterval.
func (o *observer) check(ctx context.Context, t traffic, b sendq.Backlog) {
	now := time.Now()
	lags := o.checkLag(now, t, o.lag.tick(t, b))
	o.checkProgress(now, t)
	if o.mute.tick(t) && !o.status.Lagging(now) {
		o.status.Fault = fmt.Errorf("%w for %v", errStalled, o.mute.silent)
	}
	o.status.publish()
	if o.proven {
		o.log.recovered(ctx)
	}
	if (lags || o.unlogged) && o.status.Lagging(now) && o.log.lagging(ctx, o.status.Status) {
		o.unlogged = false
	}
}

// checkLag reports whether there is a sign of lag. Only a peer that then delivers a frame is lagging: others have stalled.
func (o *observer) checkLag(now time.Time, t traffic, signs lagSigns) (lags bool) {
	lagging := o.status.Lagging(now)
	o.status.Misses = signs.dropped || o.status.Misses && (lagging || o.suspect)
	o.unlogged = o.unlogged || signs.dropped

	// A peer that lost its backlog may take minutes to lose the next, but it has not caught up while messages queue.
	lags = o.behind || signs.dropped || signs.overdue || signs.queuing && lagging
	o.behind, o.suspect = false, o.suspect || lags
	if o.suspect && t.frames > o.last.frames {
		o.status.Lagged, o.suspect = now, false
	}
	return lags
}

// checkProgress records whether the connection has worked since the previous call.
func (o *observer) checkProgress(now time.Time, t traffic) {
	lasted := now.Sub(o.began) >= lasting
	if t.frames > o.last.frames && (lasted || t.answered > 0) || lasted && !t.owing() && !o.status.stalled {
		o.status.worked(now)
		o.proven = o.proven || lasted && (t.answered > 0 || !t.owing())
	}
	if t.answered > o.last.answered {
		o.used = now
	}
	if t.answered > o.last.answered || t.answered > 0 && !t.owing() {
		o.status.Responded = now
	}
	o.last = t
}

// closed records the end of the connection.
func (o *observer) closed(t traffic, cause error) ending {
	now := time.Now()
	stalled := errors.Is(cause, errStalled) || errors.Is(cause, os.ErrDeadlineExceeded)
	if !stalled {
		o.checkProgress(now, t)
	}
	o.status.failed(cause, stalled)
	closedByPeer := errors.Is(cause, io.EOF) || !stalled && now.Sub(o.used) >= unusedAfter
	return ending{cause: cause, proven: o.proven, answered: t.answered > 0, idle: o.proven && !t.owing() && closedByPeer}
}
