// Package guard is where the library recovers from user code (callbacks, hooks, clocks, contexts, String methods) that
// panics or calls [runtime.Goexit].
package guard

// Finish calls work until it returns. If user code inside work panics or exits the goroutine, Finish calls caught and
// then work again. So work must record its progress before each call of user code, and do nothing once it is complete.
//
// caught receives the panic's value, or nil for an exit, while the frames of the user code are still on the stack. It
// must not run user code. It reports whether the panic is handled; a nil caught handles none.
//
// The first unhandled panic propagates, with its original stack, when the work is complete. Later ones are dropped.
// An exit also continues only then; each adds a few frames meanwhile.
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

func attempt(work func(), caught func(any) bool, propagating bool) (returned bool) {
	defer func() {
		if returned {
			return
		}
		value := recover()
		if handled := caught != nil && caught(value); !handled && value != nil && !propagating {
			defer panic(value) // deferred, so that an exit in the rest of the work does not drop it
			finish(work, caught, true)
		}
	}()
	work()
	return true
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
