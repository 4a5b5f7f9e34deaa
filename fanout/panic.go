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

// abort says why user code did not return. It is zero if it did.
type abort struct {
	err      error // errGoexit or a *panicError
	crashing bool  // a panic is propagating
}

// protect runs user code, and passes a panic to OnPanic. Since it does not return after a Goexit, it reports through a,
// for the caller to read in a deferred call.
func (g *Group[P]) protect(key uint64, a *abort, user func()) {
	var started bool
	var unreported *panicError
	guard.Finish(func() {
		if !started {
			started = true
			user()
		} else if p := unreported; p != nil {
			unreported = nil
			g.onPanic(key, p.value, p.stack)
		}
	}, func(value any) (handled bool) {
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
			unreported = &panicError{value, debug.Stack()}
			a.err = unreported
		}
		return !a.crashing
	})
}
