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

	recent   lagSigns // found since the previous check, by the ticks of MaxQueueTime
	suspect  bool     // there was a sign of lag since the peer was last heard
	unlogged bool     // the log has yet to say that the peer lost a backlog
	proven   bool     // the connection has ended any outage
}

func newObserver(s *status, log *reporter) *observer {
	now := time.Now()
	s.opened(now)
	return &observer{status: s, log: log, began: now, used: now, mute: stallDetector{timeout: muteAfter, interval: checkInterval}}
}

// check is called once in each checkInterval.
func (o *observer) check(ctx context.Context, t traffic, b sendq.Backlog) {
	now, signs := time.Now(), o.lag.tick(t, b).or(o.recent)
	o.recent = lagSigns{}
	lags := o.checkLag(now, signs, o.checkProgress(now, t))
	mute := o.mute.tick(t) || signs.behind && o.mute.silent > 0 // requests may be rejected for it, so say so sooner
	if mute && !o.status.Lagging(now) {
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

// checkProgress records whether the connection has worked since the previous call, and reports whether the peer was heard.
// Heartbeats do not clear a peer in doubt while it owes responses, since its handler may hang.
func (o *observer) checkProgress(now time.Time, t traffic) (heard bool) {
	lasted, doubted := now.Sub(o.began) >= lasting, o.status.inDoubt(now)
	responded := t.answered > o.last.answered
	heard = responded || lasted && t.frames > o.last.frames && !(doubted && t.owing())
	o.last = t
	if responded {
		o.used = now
	}
	if responded || t.answered > 0 && !t.owing() {
		o.status.Responded = now
	}
	if heard {
		o.status.heard()
	}
	if heard || lasted && !t.owing() && !doubted {
		o.status.worked(now)
		o.proven = o.proven || lasted && (t.answered > 0 || !t.owing())
	}
	return heard
}

// checkLag reports whether there is a sign of lag. Only a peer that is then heard is lagging: others have stalled.
func (o *observer) checkLag(now time.Time, signs lagSigns, heard bool) (lags bool) {
	lagging := o.status.Lagging(now)
	o.status.Misses = signs.dropped || o.status.Misses && (lagging || o.suspect)
	o.unlogged = o.unlogged || signs.dropped

	// A peer that lost its backlog may take minutes to lose the next, but it has not caught up while messages queue.
	lags = signs.behind || signs.dropped || signs.overdue || signs.queuing && lagging
	if o.suspect = o.suspect || lags; o.suspect && heard {
		o.status.Lagged, o.suspect = now, false
	}
	return lags
}

// closed records the end of the connection.
func (o *observer) closed(t traffic, b sendq.Backlog, cause error) ending {
	now := time.Now()
	stalled := errors.Is(cause, errStalled) || errors.Is(cause, os.ErrDeadlineExceeded)
	if !stalled {
		o.checkLag(now, o.lag.tick(t, b), o.checkProgress(now, t))
	}
	lagging := o.status.Lagging(now)
	o.status.Misses = o.status.Misses || lagging && t.owing() // the next connection does not repeat what has succeeded
	o.status.failed(now, cause, t, stalled)
	closedByPeer := errors.Is(cause, io.EOF) || !stalled && now.Sub(o.used) >= unusedAfter
	return ending{
		cause: cause, answered: t.answered > 0, proven: o.proven,
		idle: o.proven && !t.owing() && closedByPeer, unlogged: o.unlogged && lagging && !stalled,
	}
}
