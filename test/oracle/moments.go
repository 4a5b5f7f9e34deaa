package oracle

import (
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// What falls due: deadlines, reminders, and the second moment.

// sweep does what a sweep at that time has to do, and returns how many have timed out.
func (o *oracle[K]) sweep(now time.Duration, inclusive bool) (n int) {
	at := o.sweepsAt
	o.sweepsAt = &now
	defer func() { o.sweepsAt = at }()
	n = o.endAll(timedOut, func(e *entry[K]) bool { return e.deadline.ripe(now, inclusive) })
	for _, e := range slices.Clone(o.settling) { // also what this sweep has ended
		if e.settles.ripe(now, inclusive) {
			o.settle(e)
		}
	}
	o.expireRetained(inclusive)
	for _, e := range o.parked {
		if e.reminder.ripe(now, inclusive) && !e.reminding {
			e.reminding = true
			o.running++
			o.books.Reminded++
			o.remind[e] = o.view(e)
		}
	}
	return n
}

// catchUp does the sweeps of a timer that fires whenever something falls due, up to now.
func (o *oracle[K]) catchUp() {
	for now := o.now(); ; {
		next := never
		look := func(d due) {
			if d.ripe(now, false) {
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

// settleIfAnswered ends the second moment of an entry if nobody else will answer, or has to wait any more.
func (o *oracle[K]) settleIfAnswered(e *entry[K]) {
	for _, p := range e.rule.peers {
		if !e.hasAcked(p) && !o.refuses(e, p) && !o.shut {
			return
		}
	}
	o.settle(e)
}

// settle ends the second moment of an entry: its function has to be called.
func (o *oracle[K]) settle(e *entry[K]) {
	o.settling = slices.DeleteFunc(o.settling, func(s *entry[K]) bool { return s == e })
	o.settled[e] = o.view(e)
	o.running++
	o.retain(e)
}

// remindedBack enters that a reminder has returned.
func (o *oracle[K]) remindedBack(e *entry[K], again time.Duration) {
	o.running--
	e.reminding = false
	e.reminder = due{at: never}
	if again > 0 {
		e.reminder = o.dueIn(again)
	}
}

// extend moves the deadline of an entry.
func (o *oracle[K]) extend(e *entry[K], timeout time.Duration) {
	e.byCtx, e.deadline = false, o.dueIn(timeout)
}

// counter is where the books count an end.
func counter(st *waitlist.Stats, end waitlist.End) *uint64 {
	return [...]*uint64{
		waitlist.EndReached: &st.Reached, waitlist.EndCompleted: &st.Completed, waitlist.EndTimedOut: &st.TimedOut,
		waitlist.EndUnreachable: &st.Unreachable, waitlist.EndFailed: &st.Failed, waitlist.EndTruncated: &st.Truncated,
		waitlist.EndSession: &st.SessionEnded, waitlist.EndCanceled: &st.Canceled,
		waitlist.EndSendFailed: &st.SendFailed, waitlist.EndClosed: &st.Closed,
	}[end]
}
