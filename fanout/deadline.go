package fanout

import (
	"time"

	"github.com/waitlist-go/waitlist"
)

// elapsed returns the time since the start of the call, on the group's clock.
func (f *flight[P, T]) elapsed() time.Duration {
	if f.group.realTime {
		return time.Since(f.since) // half the cost of Now
	}
	return f.group.clock.Now().Sub(f.since)
}

func (f *flight[P, T]) timedOut() bool { return f.elapsed() >= f.group.timeout }

// pastDeadline reports whether the RPCs have run out of time. It reads the clocks, because a client
// may notice the deadline on its socket before the timer of its context has fired.
func (f *flight[P, T]) pastDeadline() bool { return f.rpcsExpired() || f.timedOut() }

// timeLeft returns the time until the Timeout or the deadline of ctx, whichever is earlier.
func (f *flight[P, T]) timeLeft(callAge time.Duration) time.Duration {
	left := f.group.timeout - callAge
	if !f.callerDeadline.IsZero() && f.group.realTime {
		if until := time.Until(f.callerDeadline); until > 0 { // otherwise see callerExpired
			left = min(left, until)
		}
	}
	return left
}

// endIfExpired interrupts the call if ctx has ended or the Timeout has elapsed, with the error of
// whichever happened first. It reports whether either has happened.
//
// It reads the clocks itself, because an RPC may notice a deadline before the timer of ctx or of
// the list has fired.
func (f *flight[P, T]) endIfExpired() (expired bool) {
	ctxExpired := f.callerExpired()
	ctxExpiredFirst := ctxExpired && f.group.realTime && f.callerDeadline.Sub(f.since) <= f.group.timeout
	err := canceled(f.caller)
	if !ctxExpiredFirst && f.timedOut() {
		err = newError(waitlist.EndTimedOut, waitlist.ErrTimeout)
	}
	if err != nil {
		f.interrupt(err)
	}
	return err != nil
}

// callerExpired reports whether the caller's context has passed its deadline and has ended. If the
// deadline has only just passed, callerExpired waits briefly for the context to end, so that its
// cause is known. Some detached contexts report a deadline that they do not honor. Such a deadline
// is ignored.
func (f *flight[P, T]) callerExpired() bool {
	const recent, timerLag = time.Second, 100 * time.Millisecond
	if f.callerDeadline.IsZero() {
		return false
	}
	ctx, past := f.caller, time.Since(f.callerDeadline)
	if past >= 0 && past < recent && ctx.Err() == nil && ctx.Done() != nil {
		select {
		case <-ctx.Done():
		case <-f.wake:
		case <-time.After(timerLag):
		}
	}
	return past >= 0 && ctx.Err() != nil
}
