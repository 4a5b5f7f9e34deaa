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
	rule     *threshold.Rule
	done     Callback[K] // nil for a Wait
	waiter   *waiter[K]  // nil for an Add without a session
	now      int64
	deadline int64

	// Set by the shard.
	created bool     // the request has created a new entry
	id      store.ID // of that entry
	due     int64    // the time for which the caller must arm the timer
}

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
	if r.waiter == nil && r.has(sessionOption|joinOption) {
		r.waiter = eng.pools.waiters.get()
	}
	if w := r.waiter; w != nil {
		w.done, w.since, w.backstop, r.due = r.done, r.now, timer.Never, timer.Never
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
	if r.rule != nil && r.rule.Words() > 1 {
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
	s.parked++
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
	end     End
	settle  bool
	decider decider
	down    *peermap.Down // as of the decision, so that the tally agrees with it
}

// verdictLocked returns a verdict that no response has caused.
func (s *shard[K]) verdictLocked(end End) verdict {
	return verdict{end: end, down: s.engine.down.Load()}
}

// applyLocked ends or settles an entry if the verdict says so.
func (s *shard[K]) applyLocked(b *batch[K], ref store.Ref, v verdict) {
	if v.end != 0 {
		s.endLocked(b, ref, v)
	} else if v.settle {
		s.settleLocked(b, ref, v.down)
	}
}

// applyAndUnlock is like applyLocked, but uses its own batch, which it delivers after unlocking the
// shard. It is a separate function so that a response that decides nothing needs little stack. That
// matters because Ack is often the first call on a new goroutine.
func (s *shard[K]) applyAndUnlock(ref store.Ref, v verdict, err error, value any) {
	var b batch[K]
	b.engine, b.err, b.value = s.engine, err, value
	if v.end != 0 {
		s.endLocked(&b, ref, v)
	} else if v.settle {
		s.settleLocked(&b, ref, v.down)
	}
	s.unlock()
	b.finish()
}

// endLocked ends a parked entry and claims all of its requests. Every entry ends here, except in a
// mass expiry, where detachLocked and detached.pop repeat these duties for entries without an extra
// or waiters. A new duty for such entries must be added there too.
// TestMassExpiry_EndsRequestsAsSmallSweepsDo compares the two paths.
func (s *shard[K]) endLocked(b *batch[K], ref store.Ref, v verdict) {
	key, e := s.entries.At(ref)
	x, before := e.extra, b.claimed
	if e.done != nil {
		claimed := s.claimLocked(b, v.end, e.done, nil, x)
		claimed.key, claimed.since = key, e.since
		if x == nil && e.rule != nil { // all that tallyLocked would do
			e.snapshot(&claimed.tally, v, s.engine.names)
		} else {
			s.tallyLocked(&claimed.tally, ref, e, v)
		}
	}
	for e.waiters != nil {
		s.endWaiterLocked(b, e.waiters, v.end, v)
	}
	s.engine.unreserve(b.claimed - before - 1)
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
	b.needsTime = b.needsTime || s.engine.needsTime()
}

// removeLocked frees the key and the memory of an entry that has ended. Keep detachLocked in step
// with it.
func (s *shard[K]) removeLocked(b *batch[K], ref store.Ref, e *entry[K]) {
	x := e.extra
	if x == nil || x.owner == nil {
		s.engine.unreserve(1)
	}
	if x != nil {
		s.countState(x.state, -1)
		s.dropMessageLocked(x)
		recycle := !x.reminding
		*x = extra[K]{}
		if recycle {
			s.engine.pools.extras.put(x)
		}
	}
	s.entries.Remove(ref)
	if s.closed.Load() && s.entries.Len() == 0 {
		b.drained++
	}
}

// lingerLocked keeps an entry after its end, for OnSettled or Retain.
func (s *shard[K]) lingerLocked(b *batch[K], ref store.Ref, e *entry[K], v verdict) {
	x := e.extra
	e.done, x.note, x.remind, x.backstop = nil, nil, nil, timer.Never
	x.end, x.decider = v.end, v.decider
	s.setStateLocked(x, settling)
	if x.owner != nil {
		s.engine.unreserve(1)
	}
	if x.retain > 0 && !v.end.failed() {
		x.retention = &retention[K]{value: b.value, until: timer.Never, shard: s, id: s.entries.ID(ref), next: b.retained}
		s.tallyLocked(&x.retention.tally, ref, e, v)
		b.needsTime, b.retained = true, x.retention
	}
	if x.settled == nil || v.end == EndClosed || x.owner == nil && e.allResponded(v.down) {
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
		if st.release() {
			c := b.push()
			c.kind, c.key, c.shard, c.settlement = settledCall, key, s, st
		}
	}
	if x.retention == nil || s.closed.Load() {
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
		if x.state == retained {
			return s.setDeadlineLocked(ref, r.until)
		}
	}
	return timer.Never
}
