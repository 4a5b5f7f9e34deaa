package waitlist

import (
	"time"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// fire is the sweeper. The list has one timer, which is armed for the earliest time at which any
// entry is due, and which calls fire on the clock's goroutine. fire ends the entries that are due,
// arms the timer for the next one, and then runs the callbacks.
//
// An entry that ends in another way leaves the timer armed, so fire often finds nothing to do.
func (eng *engine[K]) fire() {
	if !eng.hold() { // the list is done; otherwise the hold keeps Done open until fire returns
		return
	}
	defer eng.release()

	now := eng.timer.Latest() // stands in for the time if the clock panics
	var behind int64          // how far the clock has been set back
	readClock := func() { now, behind = eng.timer.Read() }
	sweep := func() {
		early := eng.timer.BeginTimedSweep(now)
		b := batch[K]{engine: eng, err: ErrTimeout}
		next := eng.sweep(&b, now)
		// While a custom clock is set back, the timer fires early and finds nothing, again and
		// again. Backoff then delays the next firing.
		inVain := early && b.claimed == 0 && b.stage == noCall
		b.due = max(next, eng.timer.Backoff(now, behind, inVain))
		b.finish() // arms the timer for b.due, and then runs the callbacks
	}
	// Sweep even if the clock panics, because nothing else would arm the timer again.
	guard.Each(nil, readClock, sweep)
}

// sweepNow is a sweep that the user has asked for. It leaves the timer armed.
func (eng *engine[K]) sweepNow() (expired int) {
	now := eng.timer.Now()
	if !eng.hold() {
		return 0
	}
	defer eng.release()
	eng.timer.BeginManualSweep(now)
	b := batch[K]{engine: eng, err: ErrTimeout}
	b.due = eng.sweep(&b, now)
	return b.finish()
}

// sweep claims everything that is due, and returns the time at which the next entry is due.
func (eng *engine[K]) sweep(b *batch[K], now int64) (next int64) {
	next = timer.Never
	for _, s := range eng.shards {
		// Lock a shard only if it can make next earlier. That includes every shard in which
		// something is due, because next is always in the future.
		if s.soonest.Load() < next {
			next = min(next, s.sweep(b, now))
		}
	}
	return next
}

// sweepQuantum is how many entries a sweep looks at before it lets others lock the shard.
const sweepQuantum = 256

// sweep is engine.sweep for one shard.
func (s *shard[K]) sweep(b *batch[K], now int64) int64 {
	s.mu.Lock()
	for first := true; ; first = false {
		next, done := s.entries.Sweep(now, sweepQuantum, func(ref store.Ref) { s.expireLocked(b, ref, now) })
		if done {
			s.soonest.Store(next)
			s.compactAndUnlock()
			return next
		}
		if first { // one quantum was not enough, so this may be a mass expiry
			s.detachLocked(b, now)
		}
		// Let other goroutines use the shard. Do not compact it, since more may be about to expire.
		s.mu.Unlock()
		s.mu.Lock()
	}
}

// expireLocked takes the next step for an entry that is due.
func (s *shard[K]) expireLocked(b *batch[K], ref store.Ref, now int64) {
	switch e := s.entries.Value(ref); {
	case e.state() == retained: // the period of Retain is over
		s.removeLocked(b, ref, e)
	case e.state() == settling: // the duration of OnSettled is over
		s.settleLocked(b, ref, s.engine.down.Load())
	case s.deadlineLocked(ref, e) <= now:
		s.endLocked(b, ref, s.verdictLocked(EndTimedOut))
	case e.extra == nil || e.extra.backstop <= now:
		// The entry is due before its deadline, so a backstop or a reminder is due. An entry
		// without an extra has no reminder.
		s.expireWaitersLocked(b, ref, e, now)
	default:
		s.remindLocked(b, ref)
	}
}

// expireWaitersLocked ends the Waits whose backstop has passed.
func (s *shard[K]) expireWaitersLocked(b *batch[K], ref store.Ref, e *entry[K], now int64) {
	x := s.extraLocked(ref, e)
	x.backstop = timer.Never
	var overdue []*waiter[K] // collected first, because eachWaiter does not allow unlinking
	for w := range e.eachWaiter {
		if w.backstop <= now {
			overdue = append(overdue, w)
		} else {
			x.backstop = min(x.backstop, w.backstop)
		}
	}
	s.setDeadlineLocked(ref, x.deadline) // unchanged, but the entry is now due at a later time
	for _, w := range overdue {
		s.leaveLocked(b, w, EndTimedOut, now)
	}
}

// remindLocked claims a call of the Remind callback. The entry stays parked.
func (s *shard[K]) remindLocked(b *batch[K], ref store.Ref) {
	key, e := s.entries.At(ref)
	x, f := e.extra, e.extra.remind
	x.reminding = true
	s.setDeadlineLocked(ref, x.deadline) // unchanged, but the reminder no longer makes the entry due
	s.calls++
	s.reminded++
	c := b.push()
	c.kind, c.key, c.shard = remindCall, key, s
	s.tallyLocked(&c.tally, ref, e, s.verdictLocked(undecided))
	c.done = func(out Outcome[K]) {
		if again := f(out.Tally); again > 0 {
			s.remindAgain(x, again)
		}
	}
}

// remindAgain schedules the next reminder, even if the clock panics.
func (s *shard[K]) remindAgain(x *extra[K], after time.Duration) {
	var now int64
	guard.Each(nil, func() { s.engine.timer.ReadInto(&now) }, func() {
		due := int64(timer.Never)
		s.mu.Lock()
		if x.remind != nil { // nil if the entry has ended during the reminder
			x.reminding, x.remindAt = false, timer.Add(now, after)
			due = s.setDeadlineLocked(x.ref, x.deadline)
		}
		s.mu.Unlock()
		s.engine.timer.Arm(due)
	})
}

// expectLocked makes sure that a sweep at time due or later visits the shard. The caller must arm
// the timer after unlocking, because arming calls the clock, which may be user code.
func (s *shard[K]) expectLocked(due int64) {
	if due < s.soonest.Load() {
		s.soonest.Store(due)
	}
	// A test may advance a FakeClock as soon as it sees the new deadline, so arming after the
	// unlock would be too late. A FakeClock is not user code, and may be called under the lock.
	if s.engine.timer.IsFake() {
		s.engine.timer.Arm(due)
	}
}

// deadlineLocked returns when the current state of an entry ends. An entry without an extra stores
// only one time. That time is the entry's deadline, unless a ctx serves as the deadline, in which
// case it is the earliest backstop.
func (s *shard[K]) deadlineLocked(ref store.Ref, e *entry[K]) int64 {
	switch {
	case e.extra != nil:
		return e.extra.deadline
	case e.waiters.boundsEntry():
		return timer.Never
	}
	return s.entries.Due(ref)
}

// expectBackstopLocked makes the entry of w due no later than the backstop of w. It returns the
// time for which to arm the timer.
func (s *shard[K]) expectBackstopLocked(w *waiter[K]) (due int64) {
	if w.backstop == timer.Never {
		return timer.Never
	}
	e := s.entries.Value(w.ref)
	earlier := w.backstop < s.entries.Due(w.ref)
	// An earlier backstop is about to overwrite the entry's due time. If that time is the entry's
	// deadline, an extra has to keep it.
	if e.extra != nil || earlier && !e.waiters.boundsEntry() {
		x := s.extraLocked(w.ref, e)
		x.backstop = min(x.backstop, w.backstop)
	}
	if earlier {
		s.entries.SetDue(w.ref, w.backstop)
		s.expectLocked(w.backstop)
	}
	return w.backstop
}

// setDeadlineLocked sets when the current state of an entry ends. It returns the time for which to
// arm the timer, which is earlier if a reminder or a backstop comes first.
func (s *shard[K]) setDeadlineLocked(ref store.Ref, deadline int64) (due int64) {
	due = deadline
	// Waiters may have backstops, which only an extra can keep apart from the deadline.
	if e := s.entries.Value(ref); e.extra != nil || e.waiters != nil {
		x := s.extraLocked(ref, e)
		x.deadline = deadline
		due = x.due()
	}
	s.entries.SetDue(ref, due)
	s.expectLocked(due)
	return due
}

// detached holds entries that have expired in bulk. The call for each entry is built only when it
// is about to run. Queuing all the calls first would double the list's memory in the middle of an
// outage.
type detached[K comparable] struct {
	shard   *shard[K]
	entries store.Detached[K, entry[K]]
	verdict verdict
	next    *detached[K]
}

// detachLocked does the work of endLocked for a mass expiry. It detaches the expired entries that
// have no extra and no waiters, provided that they are a large part of the shard.
func (s *shard[K]) detachLocked(b *batch[K], now int64) {
	entries := s.entries.Detach(now, func(e *entry[K]) bool { return e.extra == nil && e.waiters == nil }, (*entry[K]).moved)
	if entries.Len == 0 {
		return
	}
	b.detached = &detached[K]{shard: s, entries: entries, verdict: s.verdictLocked(EndTimedOut), next: b.detached}
	s.countEndsLocked(b, EndTimedOut, entries.Len)
	s.countCallsLocked(b, entries.Len)
	s.engine.unreserve(entries.Len)
	if s.closed.Load() && s.entries.Len() == 0 {
		b.drained++
	}
}

// pop builds the next call, and reports false if none is left.
func (d *detached[K]) pop(c *call[K]) bool {
	key, e := d.entries.Next()
	if e == nil {
		return false
	}
	*c = call[K]{shard: d.shard}
	c.key, c.since, c.end = key, e.since, d.verdict.end
	c.done = e.done
	e.done = nil // the old pages must not keep a callback alive after it has run
	e.snapshot(&c.tally, d.verdict, d.shard.engine.names)
	return true
}
