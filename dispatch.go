package waitlist

import (
	"runtime/debug"
	"time"

	"github.com/waitlist-go/waitlist/internal/fifo"
	"github.com/waitlist-go/waitlist/internal/guard"
)

// claim is what is recorded of a request when it ends. The request's Outcome consists of its claim,
// and the error and the value of the batch that claimed it.
type claim[K comparable] struct {
	key   K
	since int64
	tally Tally
	end   End
}

// call is a call of user code that was claimed under a shard's lock. The call must run exactly
// once, after that lock is released.
type call[K comparable] struct {
	claim[K]
	shard *shard[K]   // counts the call until it has returned
	done  Callback[K] // nil for a Wait, and for a settledCall
	// In a settledCall, settlement is the OnSettled callback to run. In any other call, it is the
	// OnSettled callback that waits for this call to return, if there is one.
	settlement *settlement
	kind       callKind
}

// hasCallback reports false for the call of a Wait, which exists only for Options.OnEnd.
func (c *call[K]) hasCallback() bool { return c.done != nil || c.kind == settledCall }

type callKind uint8

const (
	endCall     callKind = iota // Options.OnEnd, and then the callback
	settledCall                 // the OnSettled callback
	remindCall                  // the Remind callback
)

// stage is what comes next for the current call of a batch. A call passes the stages in order. The
// stage is advanced before user code runs, so that a panic there does not repeat the step.
type stage uint8

const (
	noCall    stage = iota // there is no current call
	toSubmit               // give it to Options.Executor, if there is one
	toObserve              // call Options.OnEnd
	toInvoke               // call the callback
	toCount                // record that the callback has returned
)

// noDue is batch.due if the timer need not be armed. Any other batch.due is positive.
const noDue = 0

// batch collects the requests and calls that one operation claims under locks, and delivers them
// after the locks are released. Everything is claimed before the first callback runs, so a callback
// cannot change which requests the operation ends.
//
// Delivery runs under [guard.Finish], or its inline form [guard.Frame]. Each step is marked as
// taken before it enters user code. If that code panics or exits its goroutine, run therefore
// resumes with the next step.
//
// Each exit keeps about 2 KB of stack until the operation returns, so hundreds of thousands of
// exits in one operation overflow the stack. A very long chain of callbacks, each of which ends the
// next entry, also overflows it.
type batch[K comparable] struct {
	engine *engine[K]
	err    error // Outcome.Err, unless the entry has lost its quorum
	value  any   // Outcome.Value

	claimed   int               // requests ended
	now       int64             // when they were claimed, if anything needs to know
	needsTime bool              // the clock has yet to be read into now
	stage     stage             // of call
	drained   int32             // closed shards that have become empty
	due       int64             // when the timer must fire, or noDue
	retained  *retention[K]     // outcomes whose retention starts now
	toWake    *blockedCaller[K] // the last in a ring of Waits to wake

	call     call[K] // the current one; the usual batch has no other
	calls    fifo.Queue[call[K]]
	detached *detached[K]

	submitted ticket[K]    // set while Options.Executor is being called
	reports   *panicReport // a stack of panics for Options.OnPanic
	reporting bool         // OnPanic is being called
}

// panicReport is a recovered panic. It holds Done open until it has been reported.
type panicReport struct {
	value     any
	stack     []byte
	afterCall bool // the executor has panicked, and its call runs first
	next      *panicReport
}

// push returns a zero call to fill in. It must not be called once delivery has begun.
func (b *batch[K]) push() *call[K] {
	if b.stage == noCall {
		b.stage = toSubmit
		return &b.call
	}
	return b.calls.Push(&b.engine.pools.calls)
}

// hasCalls reports whether the batch may have a call left. It is a cheap check to make before next.
func (b *batch[K]) hasCalls() bool {
	return b.stage != noCall || !b.calls.Empty() || b.detached != nil
}

// next makes sure that there is a current call, and reports false if none is left.
func (b *batch[K]) next() bool {
	if b.stage == noCall && !b.calls.Empty() {
		b.calls.Pop(&b.engine.pools.calls, &b.call)
		b.stage = toSubmit
	}
	for b.stage == noCall && b.detached != nil {
		if b.detached.pop(&b.call) {
			b.stage = toSubmit
		} else {
			b.detached = b.detached.next
		}
	}
	return b.stage != noCall
}

// dismiss disposes of a waiter whose request has ended. A Wait is queued to be woken. Any other
// waiter is recycled, unless it is pinned.
func (b *batch[K]) dismiss(w *waiter[K], claimed *claim[K]) {
	if caller := w.caller; caller != nil {
		caller.err, caller.value = b.err, b.value
		if claimed != &caller.claim { // with OnEnd, claimLocked has put the claim in a call
			caller.claim = *claimed
		}
		// Append to the ring, so that Waits wake in the order in which they were claimed.
		caller.nextToWake = caller
		if b.toWake != nil {
			caller.nextToWake, b.toWake.nextToWake = b.toWake.nextToWake, caller
		}
		b.toWake = caller
	} else if !w.pinned {
		*w = waiter[K]{}
		b.engine.pools.waiters.put(w)
	}
}

func (b *batch[K]) armBy(due int64) {
	if b.due == noDue || due < b.due {
		b.due = due
	}
}

// finish delivers the batch and returns how many requests it ended. No lock may be held.
func (b *batch[K]) finish() (ended int) {
	ended = b.claimed
	if b.stage == noCall && b.detached == nil && !b.usesClock() { // no user code, as for most Waits
		b.wakeWaits()
		return ended
	}
	// If user code panics or exits the goroutine, Catch calls caught, and then calls run again for
	// the remaining calls. Only after those does an unhandled panic propagate to our caller.
	var frame guard.Frame
	defer frame.Catch(func() { b.run() }, func(value any) bool { return b.caught(value) })
	b.run()
	frame.Returned = true
	return ended
}

// reportsClaimTime is true if the list reports when its requests were claimed.
func (eng *engine[K]) reportsClaimTime() bool {
	return eng.opts.OnEnd != nil || eng.opts.Executor != nil
}

// usesClock reports whether wake has more to do than wakeWaits.
func (b *batch[K]) usesClock() bool {
	return b.needsTime || b.retained != nil || b.drained > 0 || b.due != noDue
}

// wake takes the steps that must not wait for a callback: it starts retentions, reports drained
// shards, arms the timer and wakes the Waits. The only user code that wake runs is the clock.
func (b *batch[K]) wake() {
	// Each step clears its field first, because wake is called again if the clock panics.
	eng := b.engine
	if b.needsTime {
		b.needsTime = false
		eng.timer.ReadInto(&b.now)
	}
	for b.retained != nil {
		r := b.retained
		b.retained, r.next = r.next, nil
		b.armBy(r.start(b.now))
	}
	if n := b.drained; n > 0 {
		b.drained = 0
		eng.shardsDrained(n)
	}
	if due := b.due; due != noDue {
		b.due = noDue
		eng.timer.Arm(due)
	}
	b.wakeWaits()
}

func (b *batch[K]) wakeWaits() {
	for last := b.toWake; last != nil; last = b.toWake {
		first := last.nextToWake
		last.nextToWake = first.nextToWake
		if first == last {
			b.toWake = nil
		}
		first.wake()
	}
}

// run wakes the Waits and makes the calls. After a panic or an exit in user code, run is called
// again, and continues from b.stage.
func (b *batch[K]) run() {
	if b.toWake != nil || b.usesClock() {
		b.wake()
	}
	opts, c := &b.engine.opts, &b.call
	for {
		for b.reportIsDue() {
			b.reportPanic()
		}
		if b.stage == noCall && (!b.hasCalls() || !b.next()) {
			return
		}
		switch b.stage {
		case toSubmit:
			if opts.Executor != nil && c.hasCallback() {
				b.submit() // the executor runs the later stages, in a batch of its own
				continue
			}
			fallthrough
		case toObserve:
			b.stage = toInvoke
			if opts.OnEnd != nil && c.kind == endCall {
				b.observe()
			}
			fallthrough
		case toInvoke:
			b.stage = toCount
			if c.done != nil {
				var out Outcome[K]
				out.Key, out.End, out.Tally = c.key, c.end, c.tally
				out.Err = c.tally.errOr(c.end, b.err)
				out.Value = b.value
				out.Since = b.engine.timer.Time(c.since)
				c.done(out)
			} else if c.kind == settledCall {
				b.invokeSettled()
			}
		}
		b.countReturned()
	}
}

// observe calls OnEnd. Inlined, it would bloat the frame of run.
//
//go:noinline
func (b *batch[K]) observe() {
	c := &b.call
	b.engine.opts.OnEnd(Ended{End: c.end, Waited: time.Duration(max(0, b.now-c.since)), Tally: c.tally})
}

func (b *batch[K]) invokeSettled() {
	st := b.call.settlement
	f, tally := st.f, st.tally
	b.call.settlement, *st = nil, settlement{}
	b.engine.pools.settlements.put(st)
	f(tally)
}

// countReturned records that the current call has returned. If an OnSettled callback was waiting
// only for that call, the OnSettled callback becomes the current call.
func (b *batch[K]) countReturned() {
	c, s := &b.call, b.call.shard
	b.stage = noCall
	if c.settlement != nil && c.settlement.release() {
		b.stage, c.kind, c.done = toSubmit, settledCall, nil
	}
	s.returned.Add(1)
	if s.closed.Load() && s.idle() { // this may have been the last call that Done waits for
		s.engine.checkDone()
	}
}

// caught is called after a panic in run, or with a nil value after an exit. It reports whether the
// panic has been handled, and so does not propagate. See [guard.Finish].
func (b *batch[K]) caught(value any) (handled bool) {
	// If the executor was interrupted before it called run, take the call back. It becomes the
	// current call again, and b.run makes it on this goroutine.
	t := b.submitted
	b.submitted = ticket[K]{}
	inExecutor := t.handoff != nil
	executorRanCall := inExecutor && !t.take(b)

	switch {
	case b.reporting:
		// OnPanic itself has panicked. Reporting that panic to OnPanic could loop forever.
		b.reporting = false
		return false
	case !inExecutor && b.stage < toInvoke:
		// The stage names the next step: it is toInvoke during OnEnd, and toCount during a callback.
		// Neither had begun, so the panic comes from the clock, in wake.
		return false
	case executorRanCall && t.panicPropagated():
		// The executor ran the callback inline, and ticket.run has already counted its panic.
		return false
	case value == nil:
		// An exit cannot be stopped, and does not count as a panic.
		return false
	}

	eng := b.engine
	eng.panics.Add(1)
	if eng.opts.OnPanic == nil {
		return false
	}
	// An executor can panic after it has run the list's last call. If Done has been closed
	// meanwhile, no user code may start, not even OnPanic.
	if !eng.hold() {
		return false
	}
	// caught must not run user code, so run calls OnPanic later. The stack is captured now, while
	// it still has the frames that panicked.
	b.reports = &panicReport{value: value, stack: debug.Stack(), afterCall: inExecutor, next: b.reports}
	return true
}

// reportIsDue reports whether OnPanic should be called now. The panic of an executor waits until
// the call that the executor has dropped has run.
func (b *batch[K]) reportIsDue() bool {
	return b.reports != nil && (!b.reports.afterCall || b.stage == noCall)
}

// reportPanic calls OnPanic with the latest panic.
func (b *batch[K]) reportPanic() {
	defer b.engine.release() // the hold that caught has taken
	r := b.reports
	b.reports, b.reporting = r.next, true
	b.engine.opts.OnPanic(b.call.key, r.value, r.stack)
	b.reporting = false
}
