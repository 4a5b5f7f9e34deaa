package oracle

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// sweep does what a sweep at that time has to do, and returns how many have timed out.
func (o *oracle[K]) sweep(now time.Duration, inclusive bool) (n int) {
	at := o.sweepsAt
	o.sweepsAt = &now
	defer func() { o.sweepsAt = at }()
	n = o.endAll(timedOut, func(e *entry[K]) bool { return e.deadline.expired(now, inclusive) })
	for _, e := range slices.Clone(o.settling) { // also what this sweep has ended
		if e.settles.expired(now, inclusive) {
			o.settle(e)
		}
	}
	o.expireRetained(inclusive)
	for _, e := range o.parked {
		if e.reminder.expired(now, inclusive) && !e.reminding {
			e.reminding = true
			o.running++
			o.counters.Reminded++
			o.remindDue[e] = o.view(e)
		}
	}
	return n
}

// catchUp does the sweeps of a timer that fires whenever something falls due, up to now.
func (o *oracle[K]) catchUp() {
	for now := o.now(); ; {
		next := never
		look := func(d deadline) {
			if d.expired(now, false) {
				next = min(next, d.sweptAt())
			}
		}
		for _, e := range o.parked {
			look(e.deadline)
			if !e.reminding {
				look(e.reminder)
			}
		}
		for _, e := range o.settling {
			look(e.settles)
		}
		for _, e := range o.retained {
			look(e.expires)
		}
		if next == never {
			return
		}
		o.sweep(next, true)
	}
}

// settleIfComplete settles an entry if no member is missing, or the list is closed.
func (o *oracle[K]) settleIfComplete(e *entry[K]) {
	for _, p := range e.quorum.peers {
		if !e.hasAcked(p) && !o.hasFailed(e, p) && !o.aborted {
			return
		}
	}
	o.settle(e)
}

// settle makes an entry's OnSettled callback due.
func (o *oracle[K]) settle(e *entry[K]) {
	o.settling = slices.DeleteFunc(o.settling, func(s *entry[K]) bool { return s == e })
	o.settledDue[e] = o.view(e)
	o.running++
	o.retain(e)
}

// reminderReturned records that a reminder has returned.
func (o *oracle[K]) reminderReturned(e *entry[K], again time.Duration) {
	o.running--
	e.reminding = false
	e.reminder = deadline{at: never}
	if again > 0 {
		e.reminder = o.deadlineIn(again)
	}
}

// extend moves the deadline of an entry.
func (o *oracle[K]) extend(e *entry[K], timeout time.Duration) {
	e.byCtx, e.deadline = false, o.deadlineIn(timeout)
}

// counter returns the field that counts an end.
func counter(st *waitlist.Stats, end waitlist.End) *uint64 {
	return [...]*uint64{
		waitlist.EndReached: &st.Reached, waitlist.EndCompleted: &st.Completed, waitlist.EndTimedOut: &st.TimedOut,
		waitlist.EndUnreachable: &st.Unreachable, waitlist.EndFailed: &st.Failed, waitlist.EndTruncated: &st.Truncated,
		waitlist.EndSession: &st.SessionEnded, waitlist.EndCanceled: &st.Canceled,
		waitlist.EndSendFailed: &st.SendFailed, waitlist.EndClosed: &st.Closed,
	}[end]
}
