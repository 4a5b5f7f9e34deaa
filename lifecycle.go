package waitlist

import (
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/peermap"
	"github.com/waitlist-go/waitlist/internal/store"
	"github.com/waitlist-go/waitlist/internal/threshold"
	"github.com/waitlist-go/waitlist/internal/timer"
)

// request is an Add, Wait or Join on its way into a shard. It lives on the caller's stack.
type request[K comparable] struct {
	addOptions
	key      K
	hash     uint32
	rule     *threshold.Rule // nil for a Join, and on a WatermarkList
	done     Callback[K]     // nil for a Wait
	waiter   *waiter[K]      // nil for an Add that has no session and cannot join
	now      int64
	deadline int64

	// Set by the shard.
	created bool     // the request has created a new entry
	id      store.ID // of that entry, if the request has a waiter
	due     int64    // the time for which the caller must arm the timer
}

// onlyJoins reports whether a request to a WaitingList is a Join, which has no quorum and so cannot
// create an entry.
func (r *request[K]) onlyJoins() bool { return r.rule == nil }

// prepare parses the options of a request, reads the clock, and gets a waiter if the request needs
// one. It runs before the shard is locked.
func (eng *engine[K]) prepare(r *request[K], opts []AddOption, allowed optionKind) error {
	r.timeout = eng.opts.Timeout
	if len(opts) > 0 {
		if err := r.parse(opts, allowed); err != nil {
			return err
		}
		if r.message.Size > eng.opts.MaxBatchBytes {
			return rejectedTooLarge(r.message.Size, eng.opts.MaxBatchBytes)
		}
	}
	r.now = eng.timer.Now()
	r.deadline = timer.Add(r.now, r.timeout)
	// A plain Add is stored in the entry itself. A request that may share an entry or leave it needs
	// a waiter, and a Wait has brought its own.
	if r.waiter == nil && r.has(sessionOption|joinOption) {
		r.waiter = eng.pools.waiters.get()
	}
	if w := r.waiter; w != nil {
		w.done, w.since = r.done, r.now
		w.backstop = timer.Never
		r.due = timer.Never // stays so if the request gets a retained outcome
		w.sessions.init(r.session, r.moreSessions)
	}
	return nil
}

// admitLocked rejects a request to a closed list, or in a session that has ended.
func (s *shard[K]) admitLocked(r *request[K]) error {
	if s.closed.Load() {
		return rejectedClosed
	}
	if r.session != nil {
		return r.waiter.sessions.rejection()
	}
	return nil
}

// parkLocked creates the entry of a request.
func (s *shard[K]) parkLocked(r *request[K]) error {
	if !s.engine.reserve() {
		return rejectedFull
	}
	// This must come before the sessions and the message, which show the request to goroutines that
	// do not lock the shard. A sweep that starts now waits for the lock, and so finds the entry.
	r.due = r.firstDue()
	s.expectLocked(r.due)
	if r.waiter != nil {
		if err := s.enterSessionsLocked(r.waiter); err != nil {
			s.engine.unreserve(1)
			return err
		}
	}
	s.parked++
	ref, e := s.entries.Insert(r.key, r.hash, r.deadline)
	r.created = true
	e.rule, e.since = r.rule, r.now
	if r.waiter == nil {
		e.done = r.done
	} else {
		r.id = s.entries.ID(ref)
		e.link(r.waiter, ref)
		if r.waiter.backstop < r.deadline {
			s.expectBackstopLocked(r.waiter)
		}
	}
	if r.rule != nil && r.rule.Words() > 1 { // too many members for e.acked
		s.extraLocked(ref, e).wide = make([]uint64, 2*r.rule.Words())
	}
	if r.has(entryOptions) {
		s.applyOptionsLocked(s.extraLocked(ref, e), r)
	}
	return nil
}

// firstDue returns when a sweep first has to look at the entry that r creates.
func (r *request[K]) firstDue() int64 {
	due := r.deadline
	if r.waiter != nil {
		due = min(due, r.waiter.backstop)
	}
	if r.remind != nil {
		due = min(due, timer.Add(r.now, r.remindAfter))
	}
	return due
}

// enterSessionsLocked puts a request that has a waiter into its sessions. This is the last step
// that can reject a request.
func (s *shard[K]) enterSessionsLocked(w *waiter[K]) error {
	w.shard = s
	if w.sessions.session != nil && !w.sessions.enter(w) {
		w.leaveSessions()
		return w.sessions.rejection()
	}
	return nil
}

func (s *shard[K]) applyOptionsLocked(x *extra[K], r *request[K]) {
	x.note, x.retain = r.note, r.retain
	if r.has(messageOption) {
		s.postLocked(x, r.message, r.rule.Members)
	}
	if r.settled != nil {
		x.settled, x.settleBy = r.settled, timer.Add(r.now, r.settleWithin)
	}
	if r.remind != nil {
		x.remind, x.remindAt = r.remind, timer.Add(r.now, r.remindAfter)
		s.setDeadlineLocked(x.ref, x.deadline)
	}
}

// joinLocked adds a request to a parked entry.
func (s *shard[K]) joinLocked(r *request[K], ref store.Ref, e *entry[K]) error {
	needsCapacity := e.state() == attended // an abandoned entry passes its own unit to the request
	if needsCapacity && !s.engine.reserve() {
		return rejectedFull
	}
	s.expectLocked(r.waiter.backstop) // before the sessions, as in parkLocked
	if err := s.enterSessionsLocked(r.waiter); err != nil {
		if needsCapacity {
			s.engine.unreserve(1)
		}
		return err
	}
	if e.state() == abandoned {
		s.setStateLocked(e.extra, attended)
	}
	e.link(r.waiter, ref)
	r.due = s.expectBackstopLocked(r.waiter)
	s.parked++
	s.joined++
	return nil
}

// completeAndUnlock ends a request whose outcome is known on arrival: a retry, or an index that has
// been reached.
func (s *shard[K]) completeAndUnlock(r *request[K], end End, value any, tally *Tally) {
	b := batch[K]{engine: s.engine, value: value}
	s.parked++ // claimLocked subtracts it again
	claimed := s.claimLocked(&b, end, r.done, r.waiter, nil)
	claimed.key, claimed.since, claimed.tally = r.key, r.now, *tally
	if r.waiter != nil {
		b.dismiss(r.waiter, claimed)
	}
	s.mu.Unlock()
	b.finish()
}

// verdict is the decision to end an entry, or to settle one that has ended.
type verdict struct {
	end     End  // undecided unless the entry ends
	settle  bool // the entry had ended, and its tally is now final
	decider decider
	down    *peermap.Down // as of the decision, so that the tally agrees with it
}

func (v verdict) changesNothing() bool { return v.end == undecided && !v.settle }

// verdictLocked returns a verdict that no response has caused. With undecided, the verdict serves
// only to take a tally of an entry that stays parked.
func (s *shard[K]) verdictLocked(end End) verdict {
	return verdict{end: end, down: s.engine.down.Load()}
}

// applyLocked ends or settles an entry if the verdict says so.
func (s *shard[K]) applyLocked(b *batch[K], ref store.Ref, v verdict) {
	if v.end != undecided {
		s.endLocked(b, ref, v)
	} else if v.settle {
		s.settleLocked(b, ref, v.down)
	}
}

// applyAndUnlock is like applyLocked, but uses its own batch, which it delivers after unlocking the
// shard. It is a separate function so that the batch is not in its caller's frame. A response that
// decides nothing then needs little stack, and Ack is often the first call on a new goroutine.
func (s *shard[K]) applyAndUnlock(ref store.Ref, v verdict, err error, value any) {
	var b batch[K]
	b.engine, b.err, b.value = s.engine, err, value
	if v.end != undecided { // applyLocked, without its frame on the stack
		s.endLocked(&b, ref, v)
	} else if v.settle {
		s.settleLocked(&b, ref, v.down)
	}
	s.compactAndUnlock()
	b.finish()
}

// endLocked ends a parked entry and claims all of its requests. Every entry ends here, except in a
// mass expiry, where detachLocked and detached.pop repeat these duties for entries without an extra
// or waiters. A new duty for such entries must be added there too.
// TestMassExpiry_EndsRequestsAsSmallSweepsDo compares the two paths.
func (s *shard[K]) endLocked(b *batch[K], ref store.Ref, v verdict) {
	key, e := s.entries.At(ref)
	x := e.extra
	claimedBefore := b.claimed
	if e.done != nil { // the request that is stored in the entry itself
		claimed := s.claimLocked(b, v.end, e.done, nil, x)
		claimed.key, claimed.since = key, e.since
		if x == nil && e.rule != nil { // on a WaitingList, this is all that tallyLocked would do
			e.snapshot(&claimed.tally, v, s.engine.names)
		} else {
			s.tallyLocked(&claimed.tally, ref, e, v)
		}
	}
	for e.waiters != nil {
		s.endWaiterLocked(b, e.waiters, v.end, v)
	}
	// Each request beyond the first has its own unit of capacity. removeLocked frees the last unit.
	s.engine.unreserve(b.claimed - claimedBefore - 1)
	// The message of a success stays queued, so that the slower peers still receive it.
	if x != nil && x.message.seq != 0 && v.end.failed() {
		s.engine.queues.Recall(x.message.queuedFor, x.message.seq)
	}
	if x != nil && (x.settled != nil || x.retain > 0) {
		s.lingerLocked(b, ref, e, v)
	} else {
		s.removeLocked(b, ref, e)
	}
}

// endWaiterLocked ends the request of one waiter. v is the verdict on the waiter's entry, which may
// stay parked.
func (s *shard[K]) endWaiterLocked(b *batch[K], w *waiter[K], end End, v verdict) {
	key, e := s.entries.At(w.ref)
	claimed := s.claimLocked(b, end, w.done, w, e.extra)
	claimed.key, claimed.since = key, w.since
	s.tallyLocked(&claimed.tally, w.ref, e, v)
	e.unlink(w)
	b.dismiss(w, claimed)
}

// claimLocked counts the end of one request, and adds the request's call to b. It returns a pointer
// to the request's claim, which the caller fills in. w and x may be nil.
//
// A Wait has no callback, so it needs a call only for Options.OnEnd.
func (s *shard[K]) claimLocked(b *batch[K], end End, done Callback[K], w *waiter[K], x *extra[K]) *claim[K] {
	s.countEndsLocked(b, end, 1)
	if done == nil && s.engine.opts.OnEnd == nil { // a Wait, with nothing to call
		w.caller.claim.end = end
		return &w.caller.claim
	}
	s.countCallsLocked(b, 1)
	c := b.push()
	c.shard, c.done, c.end = s, done, end
	if x != nil && x.settled != nil {
		// The OnSettled callback must wait until this call has returned.
		c.settlement = s.settlementLocked(x)
		c.settlement.pending.Add(1)
	}
	return &c.claim
}

func (s *shard[K]) countEndsLocked(b *batch[K], end End, n int) {
	s.parked -= n
	s.ended[end-1] += uint64(n)
	b.claimed += n
}

func (s *shard[K]) countCallsLocked(b *batch[K], n int) {
	s.calls += uint64(n)
	b.needsTime = b.needsTime || s.engine.reportsClaimTime()
}

// removeLocked frees the key and the memory of an entry that has ended. Keep detachLocked in step
// with it.
func (s *shard[K]) removeLocked(b *batch[K], ref store.Ref, e *entry[K]) {
	x := e.extra
	if !e.hasOwner() { // lingerLocked has freed the capacity of an entry with an owner
		s.engine.unreserve(1)
	}
	if x != nil {
		s.countState(x.state, -1)
		s.dropMessageLocked(x)
		recycle := !x.reminding // or remindAgain would change the extra of another entry
		*x = extra[K]{}
		if recycle {
			s.engine.pools.extras.put(x)
		}
	}
	s.entries.Remove(ref)
	if s.closed.Load() && s.entries.Len() == 0 {
		b.drained++ // a Shutdown may be waiting for this
	}
}

// lingerLocked keeps an entry after its end, for OnSettled or Retain.
func (s *shard[K]) lingerLocked(b *batch[K], ref store.Ref, e *entry[K], v verdict) {
	x := e.extra
	// Drop what only a parked entry needs.
	e.done = nil
	x.note, x.remind = nil, nil
	x.backstop = timer.Never

	x.end, x.decider = v.end, v.decider
	s.setStateLocked(x, settling)
	if e.hasOwner() { // fanout limits its stragglers itself, and they must not reject new calls
		s.engine.unreserve(1)
	}
	if x.retain > 0 && !v.end.failed() {
		// The period starts after the unlock, when the batch reads the clock.
		x.retention = &retention[K]{value: b.value, until: timer.Never, shard: s, id: s.entries.ID(ref), next: b.retained}
		s.tallyLocked(&x.retention.tally, ref, e, v)
		b.needsTime, b.retained = true, x.retention
	}
	// Settle at once if no OnSettled callback wants the late responses, or if none will come.
	if x.settled == nil || v.end == EndClosed || !e.hasOwner() && e.allResponded(v.down) {
		s.settleLocked(b, ref, v.down)
	} else {
		b.armBy(s.setDeadlineLocked(ref, x.settleBy))
	}
}

// settleLocked settles an entry: it makes the tally final for the OnSettled callback, and then
// removes or retains the entry.
func (s *shard[K]) settleLocked(b *batch[K], ref store.Ref, down *peermap.Down) {
	key, e := s.entries.At(ref)
	x := e.extra
	if x.settled != nil {
		st := s.settlementLocked(x)
		st.f, x.settled, x.settlement = x.settled, nil, nil
		s.tallyLocked(&st.tally, ref, e, verdict{end: x.end, decider: x.decider, down: down})
		s.calls++
		if st.release() { // otherwise countReturned runs f, after the last of the other callbacks
			c := b.push()
			c.kind, c.key, c.shard = settledCall, key, s
			c.settlement = st
		}
	}
	if x.retention == nil || s.closed.Load() { // a closed list admits no retry
		s.removeLocked(b, ref, e)
		return
	}
	s.dropMessageLocked(x)
	s.setStateLocked(x, retained)
	b.armBy(s.setDeadlineLocked(ref, x.retention.until))
}

// settlement is a pending OnSettled callback. A settlement can outlive its entry, because the
// OnSettled callback also waits for the entry's other callbacks to return.
type settlement struct {
	f       func(Tally)
	pending atomic.Int32 // calls that have not returned; settling subtracts 1 more
	tally   Tally        // set when the entry settles, like f
}

// release records that a call has returned, or that the entry has settled. It reports whether that
// was the last such event, in which case f must now be called.
func (st *settlement) release() bool { return st.pending.Add(-1) < 0 }

// settlementLocked returns the settlement of an entry with OnSettled, and creates the settlement on
// first use.
func (s *shard[K]) settlementLocked(x *extra[K]) *settlement {
	if x.settlement == nil {
		x.settlement = s.engine.pools.settlements.get()
	}
	return x.settlement
}

// retention is an outcome that is kept for retries.
type retention[K comparable] struct {
	value any
	tally Tally
	until int64

	// The clock cannot be read under the shard's lock, so the batch that ended the entry sets until
	// afterwards.
	shard *shard[K]
	id    store.ID
	next  *retention[K] // in that batch
}

// start sets until, and returns the time for which to arm the timer.
func (r *retention[K]) start(now int64) (due int64) {
	s := r.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if ref, e := s.entries.FindID(r.id); e != nil {
		x := e.extra
		s.engine.stamp(&r.tally, now)
		r.until = timer.Add(now, x.retain)
		if x.state == retained { // otherwise it is still settling, and settleLocked sets the deadline
			return s.setDeadlineLocked(ref, r.until)
		}
	}
	return timer.Never
}
