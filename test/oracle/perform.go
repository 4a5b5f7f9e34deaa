package oracle

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// caller is a goroutine that makes one call after the other, until one exits it.
type caller[K comparable] struct {
	calls chan func() result[K]
	over  chan result[K]
}

// call makes the call of an operation, and returns when it is over. It may exit its goroutine, but for a calm plan.
func (w *world[K]) call(o op, r *waiter[K]) result[K] {
	if w.calm {
		return w.recovered(o, r)
	}
	return w.callElsewhere(func() result[K] { return w.perform(o, r) })
}

// callElsewhere makes a call on another goroutine.
func (w *world[K]) callElsewhere(f func() result[K]) result[K] {
	c := w.idleCaller()
	c.calls <- f
	r := <-c.over
	if !r.exited && r.panicked == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.callers = append(w.callers, c)
	}
	return r
}

// recovered makes a call here, which may panic.
func (w *world[K]) recovered(o op, r *waiter[K]) (res result[K]) {
	defer func() {
		if value := recover(); value != nil {
			res.panicked = value
		}
	}()
	return w.perform(o, r)
}

func (w *world[K]) idleCaller() caller[K] {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.callers) - 1; n >= 0 {
		c := w.callers[n]
		w.callers = w.callers[:n]
		return c
	}
	c := caller[K]{make(chan func() result[K]), make(chan result[K])}
	go c.run()
	return c
}

func (c caller[K]) run() {
	for f := range c.calls {
		if !c.make(f) {
			return
		}
	}
}

// make makes one call. After a panic the goroutine ends as after an exit: there may have been both.
func (c caller[K]) make(f func() result[K]) (returned bool) {
	var r result[K]
	defer func() {
		if !returned {
			r.panicked = recover()
			r.exited = r.panicked == nil
		}
		c.over <- r
	}()
	r = f()
	return true
}

// dismiss ends the goroutines that have made calls.
func (w *world[K]) dismiss() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.callers {
		close(c.calls)
	}
	w.callers = nil
}

// perform makes the call of an operation.
func (w *world[K]) perform(o op, r *waiter[K]) (res result[K]) {
	switch o.kind {
	case opFailAll:
		res.n = w.list.FailAll(reasons[o.err])
	case opSweep:
		res.n = w.list.Sweep()
	case opTick:
		w.clock.Advance(steps[o.time])
	case opJump:
		if w.setup.clock == sweptByOwner || w.unsteady {
			w.clock.Skew.Add(int64(steps[o.time]))
		}
	case opEnd:
		res.n = w.sessions[o.session].Load().End(reasons[o.err])
	case opRenew:
		w.sessions[o.session].Store(new(waitlist.Session))
	case opAll:
		res.parked = w.all(o)
	case opOldest:
		res.parked = w.list.Oldest(o.n - 1 + o.key)
	case opRun:
		w.runOne()
	case opShutdown:
		res.err = w.shutdown(o)
	case opClose:
		res.err = w.list.Close()
	default:
		return w.own(o, r)
	}
	return res
}

// all ranges over what is parked, with a script in the first round of the loop.
func (w *world[K]) all(o op) (seen []waitlist.Parked[K]) {
	for p := range w.list.All() {
		if seen = append(seen, p); len(seen) > 1 {
			continue
		}
		w.script(o)
		if o.fate == fails {
			break
		}
		w.unwind(nil, o.fate, false)
	}
	return seen
}

// shutdown waits for as long as the witness has patience.
func (w *world[K]) shutdown(o op) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	return w.list.Shutdown(askedContext{ctx, false, func() <-chan struct{} {
		w.script(o)
		if w.witness.patience() {
			cancel(errPatience)
			return ctx.Done()
		}
		return nil
	}})
}
