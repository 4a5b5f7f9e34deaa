package waitlist

import (
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/stack"
)

// handoff holds a call from when it is given to Options.Executor until the executor runs it. The
// call runs exactly once, even if the executor panics or calls run twice.
//
// Handoffs are recycled, but an executor may keep a run function for as long as it likes. A run
// function therefore holds a ticket, which is valid for only one use of the handoff.
type handoff[K comparable] struct {
	call  call[K]
	err   error // of the batch that claimed the call, like value and now
	value any
	now   int64

	taken      atomic.Uint64 // the number of the latest ticket whose call has been taken
	propagated atomic.Uint64 // the number of the ticket whose run has let a panic propagate
}

// ticket is the right to take one call out of a handoff.
type ticket[K comparable] struct {
	handoff *handoff[K]
	number  uint64 // one more than handoff.taken, until the call is taken
}

// submit gives the current call to the executor.
func (b *batch[K]) submit() {
	h := b.engine.pools.handoffs.get()
	h.call = b.call
	h.err, h.value, h.now = b.err, b.value, b.now
	b.engine.stamp(&h.call.tally, b.now)
	t := ticket[K]{handoff: h, number: h.taken.Load() + 1}

	// An executor that blocks must not keep the callback alive through b. OnPanic needs the key.
	b.call = call[K]{}
	b.call.key = h.call.key
	b.stage = noCall

	b.submitted = t // if the executor panics, caught takes the call back
	b.engine.opts.Executor(func() {
		// With "go run()" this is the top of a new goroutine, whose first stack may be too small
		// for the delivery. More than 4 KiB would cost memory for each blocked callback.
		stack.GrowTo4KiB()
		t.run()
	})
	b.submitted = ticket[K]{}
}

// stamp records the time of a decision for tracing, if an executor may delay the callback.
func (eng *engine[K]) stamp(t *Tally, now int64) {
	if eng.opts.Executor != nil && t.decider != noDecider && t.decidedAt == 0 {
		t.decidedAt = eng.timer.UnixNano(now)
	}
}

// take makes the ticket's call the current call of b. It reports false if the call has already
// been taken.
func (t ticket[K]) take(b *batch[K]) bool {
	h := t.handoff
	if !h.taken.CompareAndSwap(t.number-1, t.number) {
		return false
	}
	b.engine = h.call.shard.engine
	b.call = h.call
	b.err, b.value, b.now = h.err, h.value, h.now
	b.stage = toObserve                          // or the call would go to the executor again
	h.call, h.err, h.value = call[K]{}, nil, nil // the executor may keep the ticket
	return true
}

// run makes the ticket's call, on the goroutine that the executor has chosen.
func (t ticket[K]) run() {
	var b batch[K]
	if !t.take(&b) {
		return
	}
	var frame guard.Frame
	defer frame.Catch(func() { b.run() }, func(value any) bool {
		handled := b.caught(value)
		if !handled && value != nil {
			t.handoff.propagated.Store(t.number)
		}
		return handled
	})
	b.run()
	frame.Returned = true
	// After a panic the handoff is not recycled, because the submitter may yet read propagated.
	b.engine.pools.handoffs.put(t.handoff)
}

// panicPropagated reports whether a panic has left the ticket's run.
func (t ticket[K]) panicPropagated() bool { return t.handoff.propagated.Load() == t.number }
