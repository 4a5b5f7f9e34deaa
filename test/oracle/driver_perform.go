package oracle

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// caller is a goroutine that makes one call after the other, until one exits it.
type caller[K comparable] struct {
	calls   chan func() result[K]
	results chan result[K]
}

// call performs an operation and waits for it. Unless the plan is calm it uses another goroutine, which may exit.
func (d *driver[K]) call(o op, r *request[K]) result[K] {
	if d.calm {
		return d.recovered(o, r)
	}
	return d.callElsewhere(func() result[K] { return d.perform(o, r) })
}

// callElsewhere makes a call on another goroutine.
func (d *driver[K]) callElsewhere(f func() result[K]) result[K] {
	c := d.idleCaller()
	c.calls <- f
	r := <-c.results
	if !r.exited && r.panicked == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.callers = append(d.callers, c)
	}
	return r
}

// recovered performs an operation on this goroutine, and recovers a panic.
func (d *driver[K]) recovered(o op, r *request[K]) (res result[K]) {
	defer func() {
		if value := recover(); value != nil {
			res.panicked = value
		}
	}()
	return d.perform(o, r)
}

func (d *driver[K]) idleCaller() caller[K] {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.callers) - 1; n >= 0 {
		c := d.callers[n]
		d.callers = d.callers[:n]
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
		c.results <- r
	}()
	r = f()
	return true
}

// stopCallers ends the goroutines that have made calls.
func (d *driver[K]) stopCallers() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.callers {
		close(c.calls)
	}
	d.callers = nil
}

// perform calls the real list.
func (d *driver[K]) perform(o op, r *request[K]) (res result[K]) {
	switch o.kind {
	case opFailAll:
		res.n = d.list.FailAll(reasons[o.err])
	case opSweep:
		res.n = d.list.Sweep()
	case opTick:
		d.clock.Advance(clockSteps[o.time])
	case opJump:
		if d.setup.clock == sweptByOwner || d.allowJumps {
			d.clock.Skew.Add(int64(clockSteps[o.time]))
		}
	case opEndSession:
		res.n = d.sessions[o.session].Load().End(reasons[o.err])
	case opRenewSession:
		d.sessions[o.session].Store(new(waitlist.Session))
	case opAll:
		res.parked = d.all(o)
	case opOldest:
		res.parked = d.list.Oldest(o.n - 1 + o.key)
	case opRun:
		d.runOne()
	case opShutdown:
		res.err = d.shutdown(o)
	case opClose:
		res.err = d.list.Close()
	default:
		return d.performSpecific(o, r)
	}
	return res
}

// all ranges over what is parked, with nested operations in the first round of the loop.
func (d *driver[K]) all(o op) (seen []waitlist.Parked[K]) {
	for p := range d.list.All() {
		if seen = append(seen, p); len(seen) > 1 {
			continue
		}
		d.performNested(o)
		if o.termination == fails {
			break
		}
		d.unwind(nil, o.termination, false)
	}
	return seen
}

// shutdown calls Shutdown with a context that the observer ends.
func (d *driver[K]) shutdown(o op) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	return d.list.Shutdown(hookedContext{ctx, false, func() <-chan struct{} {
		d.performNested(o)
		if d.observer.cancelShutdown() {
			cancel(errShutdownCanceled)
			return ctx.Done()
		}
		return nil
	}})
}
