package raftwait

import (
	"context"
	"fmt"
)

// Leader returns the leader that [Log.Observe] last reported, or 0.
func (l *Log[R]) Leader() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state.Leader
}

// WaitLeader is like [Log.Leader], but waits until a leader is known. If it precedes a write or a
// read, an election delays that request instead of rejecting it. WaitLeader counts toward no limit.
//
// WaitLeader fails with [ErrNoLeader] after the host's timeout. If ctx ends first, the error also
// matches the error of ctx. On a closed log, WaitLeader fails with [waitlist.ErrClosed]. All its
// errors match [waitlist.ErrNotParked].
func (l *Log[R]) WaitLeader(ctx context.Context) (leader uint64, err error) {
	leader, changed, err := l.leaderOrSignal()
	if changed == nil {
		return leader, err
	}
	expired := make(chan struct{})
	timer := l.host.clock.AfterFunc(l.host.timeout, func() { close(expired) })
	defer timer.Stop()
	for changed != nil { // a leader can be lost again before this goroutine wakes
		select {
		case <-changed:
		case <-l.host.closing:
		case <-expired:
			return 0, errNoLeader
		case <-ctx.Done():
			return 0, fmt.Errorf("%w: %w", errNoLeader, ctx.Err())
		}
		leader, changed, err = l.leaderOrSignal()
	}
	return leader, err
}

// leaderOrSignal returns the result of WaitLeader. If there is none yet, it returns a channel that
// is closed when the log gets a leader or is closed.
func (l *Log[R]) leaderOrSignal() (leader uint64, changed <-chan struct{}, err error) {
	l.mu.Lock()
	if l.closedLocked() {
		l.mu.Unlock()
		return 0, nil, errClosed
	}
	leader = l.state.Leader
	if leader != 0 {
		l.mu.Unlock()
		return leader, nil, nil
	}
	if l.elected == nil {
		l.elected = make(chan struct{})
	}
	changed = l.elected
	l.health.inUse = true // the request that would show this may never be made
	l.reportAndUnlock(l.host.uptime())
	return 0, changed, nil
}

func (l *Log[R]) wakeLeaderWaitsLocked() {
	if l.elected != nil {
		close(l.elected)
		l.elected = nil
	}
}
