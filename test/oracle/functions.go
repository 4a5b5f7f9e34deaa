package oracle

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// script does what an operation wants done inside one of its functions.
func (w *world[K]) script(o op) {
	for _, inner := range o.then {
		w.witness.step(inner)
	}
}

var panicNumber atomic.Int64

// unwind ends a function that does not return.
func (w *world[K]) unwind(r *waiter[K], f fate, callback bool) {
	switch f {
	case panics:
		value := fmt.Sprintf("panic %d", panicNumber.Add(1))
		w.witness.unwinds(r, callback, value)
		panic(value)
	case exits:
		w.witness.unwinds(r, callback, nil)
		runtime.Goexit()
	}
}

// callback makes the callback of a waiter.
func (w *world[K]) callback(r *waiter[K]) waitlist.Callback[K] {
	if r.err > 0 {
		return nil
	}
	return func(out waitlist.Outcome[K]) {
		r.calls.Add(1)
		w.witness.called(r, out)
		w.script(r.op)
		w.witness.returning(r)
		w.unwind(r, r.fate, true)
	}
}

// waiting calls a Wait in one of three variants. In the first the script runs in send. In the second it runs
// when ctx is asked whether it is done. In the third ctx is over before the call. The Wait never blocks for
// long: ctx ends when there is nothing left to do.
func (w *world[K]) waiting(r *waiter[K], wait func(context.Context, func() error) (waitlist.Outcome[K], error)) (res result[K]) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	if r.n == 2 {
		cancel(errGivenUp)
	}
	asked := false
	watched := askedContext{ctx, r.err > 0, func() <-chan struct{} {
		if r.n == 1 && !asked {
			asked = true
			w.script(r.op)
		}
		if w.witness.leaves(r, context.Canceled, errGivenUp) {
			cancel(errGivenUp)
			return ctx.Done()
		}
		return nil
	}}
	res.out, res.err = wait(watched, w.send(r))
	return res
}

// send makes the send of a Wait.
func (w *world[K]) send(r *waiter[K]) func() error {
	if r.n == 1 && r.fate == returns {
		return nil
	}
	return func() error {
		w.witness.sending(r)
		if r.n == 0 {
			w.script(r.op)
		}
		switch r.fate {
		case fails:
			w.witness.unsent(r, errSend)
			return errSend
		case panics, exits:
			w.witness.unsent(r, waitlist.ErrNoReason)
			w.unwind(r, r.fate, false)
		}
		return nil
	}
}

// askedContext says when it is asked for its channel. It may say that it has a deadline, which is far off.
type askedContext struct {
	context.Context
	bounded bool
	done    func() <-chan struct{}
}

func (c askedContext) Done() <-chan struct{} { return c.done() }

func (c askedContext) Deadline() (time.Time, bool) {
	if !c.bounded {
		return time.Time{}, false
	}
	return centuries.AddDate(1000, 0, 0), true
}
