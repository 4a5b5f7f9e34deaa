// Package guard is where the library recovers from user code (callbacks, hooks, clocks, contexts,
// String methods) that panics or calls [runtime.Goexit].
package guard

import "errors"

// Finish calls work repeatedly until one call returns normally. If user code inside work panics or
// exits the goroutine, Finish calls caught, and then calls work again. work must therefore record
// its progress before each call of user code, and must do nothing once it is complete.
//
// caught receives the panic's value, or nil for an exit, while the frames of the user code are
// still on the stack. It must not run user code. It reports whether the panic is handled; a nil
// caught handles none.
//
// The first unhandled panic propagates, with its original stack, when the work is complete. Later
// unhandled panics are dropped. A Goexit also continues only when the work is complete. Until then,
// each Goexit adds a few frames to the stack.
func Finish(work func(), caught func(value any) (handled bool)) { finish(work, caught, false) }

func finish(work func(), caught func(any) bool, propagating bool) {
	returned := false
	defer func() {
		if !returned { // an exit cannot be stopped, so the rest runs while the stack unwinds
			finish(work, caught, propagating)
		}
	}()
	for !returned {
		returned = attempt(work, caught, propagating)
	}
}

func attempt(work func(), caught func(any) bool, propagating bool) bool {
	f := Frame{looping: true, propagating: propagating}
	defer f.Catch(work, caught)
	work()
	f.Returned = true
	return true
}

// Frame is Finish for a hot path: the caller runs the work itself, which saves calls and stack.
//
//	var f guard.Frame
//	defer f.Catch(rest, caught)
//	work()
//	f.Returned = true
type Frame struct {
	Returned bool

	looping     bool // the caller tries again after a handled panic
	propagating bool // an unhandled panic is unwinding the stack
}

// Catch must be deferred directly. If f.Returned is not set, Catch handles the panic or Goexit as
// [Finish] does, and then runs rest as Finish runs work.
func (f *Frame) Catch(rest func(), caught func(value any) (handled bool)) {
	if !f.Returned {
		f.interrupted(recover(), rest, caught)
	}
}

// interrupted handles a panic, or an exit if value is nil. It runs the rest of the work, unless the
// loop in finish will do that. A panic that must propagate is raised again before the frames of the
// user code unwind, so its trace still shows them.
func (f *Frame) interrupted(value any, rest func(), caught func(any) bool) {
	switch handled := caught != nil && caught(value); {
	case !handled && value != nil && !f.propagating:
		defer panic(value) // deferred, so that an exit in the rest does not drop it
		finish(rest, caught, true)
	case !f.looping:
		finish(rest, caught, false)
	}
}

// Each calls every step once, in order, even if some panic or exit. caught is as in [Finish].
func Each(caught func(value any) (handled bool), steps ...func()) {
	next := 0
	Finish(func() {
		for next < len(steps) {
			next++
			steps[next-1]()
		}
	}, caught)
}

// Ignore handles every panic by dropping it.
func Ignore(any) bool { return true }

// Is is like [errors.Is], but reports false where errors.Is would panic. That happens if a method
// of err panics, or if an error cannot be compared.
func Is(err, target error) (is bool) {
	Each(Ignore, func() { is = errors.Is(err, target) })
	return is
}
