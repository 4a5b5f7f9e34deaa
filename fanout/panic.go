package fanout

import (
	"errors"
	"runtime/debug"

	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/safetext"
)

var errGoexit = errors.New("fanout: runtime.Goexit was called")

// panicError is the failure of a peer for which user code has panicked.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return "fanout: panic: " + safetext.Of(e.value) }

// abort says why user code did not return. It is the zero value if the code returned.
type abort struct {
	err      error // errGoexit or a *panicError
	crashing bool  // a panic is propagating
	reported bool  // OnPanic has been called
}

// protect runs user code, and passes a panic to OnPanic. protect does not return after a Goexit, so
// it stores the outcome in a, which the caller reads in a deferred call.
func (g *Group[P]) protect(key uint64, a *abort, user func()) {
	var frame guard.Frame
	defer frame.Catch(func() { g.report(key, a) }, func(value any) bool { return g.caught(a, value) })
	user()
	frame.Returned = true
}

// caught records a panic, or an exit if value is nil.
func (g *Group[P]) caught(a *abort, value any) (handled bool) {
	switch {
	case a.err != nil: // from OnPanic itself
		a.crashing = value != nil
	case value == nil:
		a.err = errGoexit
	case g.onPanic == nil:
		g.engine.CountPanic()
		a.crashing = true
	default:
		g.engine.CountPanic()
		a.err = &panicError{value, debug.Stack()}
	}
	return !a.crashing
}

// report passes a recovered panic to OnPanic, once.
func (g *Group[P]) report(key uint64, a *abort) {
	if p, ok := a.err.(*panicError); ok && !a.reported {
		a.reported = true
		g.onPanic(key, p.value, p.stack)
	}
}
