package oracle

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// performNested performs the operations nested in a callback.
func (d *driver[K]) performNested(o op) {
	for _, inner := range o.nested {
		d.observer.step(inner)
	}
}

var panicNumber atomic.Int64

// unwind panics or exits the goroutine, if f says so. With limitExits it may return instead.
func (d *driver[K]) unwind(r *request[K], f termination, callback bool) {
	switch f {
	case panics:
		// After an exit, panics count toward the limit too, for the reason given at maxUnwinding.
		if d.limitExits && d.exits.Load() > 0 && d.exits.Add(1) > maxUnwinding {
			return
		}
		value := fmt.Sprintf("panic %d", panicNumber.Add(1))
		d.observer.unwinds(r, callback, value)
		panic(value)
	case exits:
		if d.limitExits && d.exits.Add(1) > maxUnwinding {
			return
		}
		d.observer.unwinds(r, callback, nil)
		runtime.Goexit()
	}
}

// callback makes the callback of a request.
func (d *driver[K]) callback(r *request[K]) waitlist.Callback[K] {
	if r.err > 0 {
		return nil
	}
	return func(out waitlist.Outcome[K]) {
		r.calls.Add(1)
		d.observer.callbackBegins(r, out)
		d.performNested(r.op)
		d.observer.callbackEnds(r)
		d.unwind(r, r.termination, true)
	}
}

// performWait calls Wait in the variant that r.n selects. It never blocks for long: ctx ends after the nested operations.
func (d *driver[K]) performWait(r *request[K], wait func(context.Context, func() error) (waitlist.Outcome[K], error)) (res result[K]) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	if r.n == waitAlreadyCanceled {
		cancel(errWaitCanceled)
	}
	nested := false
	watched := hookedContext{ctx, r.err > 0, func() <-chan struct{} {
		if r.n == waitNestsWhileBlocked && !nested {
			nested = true
			d.performNested(r.op)
		}
		if d.observer.cancelWait(r, context.Canceled, errWaitCanceled) {
			cancel(errWaitCanceled)
			return ctx.Done()
		}
		return nil
	}}
	res.out, res.err = wait(watched, d.send(r))
	return res
}

// send makes the send of a Wait.
func (d *driver[K]) send(r *request[K]) func() error {
	if r.n == waitNestsWhileBlocked && r.termination == returns {
		return nil
	}
	return func() error {
		d.observer.sendBegins(r)
		if r.n == waitNestsInSend {
			d.performNested(r.op)
		}
		switch r.termination {
		case fails:
			d.observer.sendFails(r, errSend)
			return errSend
		case panics, exits:
			d.observer.sendFails(r, waitlist.ErrNoReason)
			d.unwind(r, r.termination, false)
		}
		return nil
	}
}

// hookedContext runs a hook when Done is called. It may report a distant deadline.
type hookedContext struct {
	context.Context
	bounded bool
	done    func() <-chan struct{}
}

func (c hookedContext) Done() <-chan struct{} { return c.done() }

func (c hookedContext) Deadline() (time.Time, bool) {
	if !c.bounded {
		return time.Time{}, false
	}
	return farFuture.AddDate(1000, 0, 0), true
}
