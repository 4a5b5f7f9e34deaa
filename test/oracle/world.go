package oracle

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// world is a list together with all that operations on it need. It makes the calls, and the functions that the calls
// are given. What those functions see goes to the witness: a model, which compares, or a racer, which counts.
type world[K comparable] struct {
	setup
	list     List[K]
	own      func(o op, r *waiter[K]) result[K] // what only this kind of list has
	witness  witness[K]
	clock    *kit.HandClock
	latest   atomic.Int64 // the highest reading that the clock has given out; the list holds it there
	sessions [4]atomic.Pointer[waitlist.Session]
	calm     bool         // no function panics, exits or calls the list
	unsteady bool         // the clock may be set while a timer sweeps by it
	handed   atomic.Int64 // callbacks that the executor was given
	hooked   atomic.Int64 // calls of hooks

	mu      sync.Mutex
	runs    []func()    // those that it has not run yet; guarded by mu, like callers
	callers []caller[K] // that make no call now
}

// witness is told what happens to the functions that a world has given to its list.
type witness[K comparable] interface {
	step(o op)                                           // do this inside
	called(r *waiter[K], out waitlist.Outcome[K])        // a callback begins
	returning(r *waiter[K])                              // and is about to return, panic or exit
	reminds(r *waiter[K], t waitlist.Tally)              // a reminder begins
	remindsBack(r *waiter[K], again time.Duration)       // and is about to return again; 0 if it does not return
	settles(r *waiter[K], t waitlist.Tally)              // a function of OnSettled begins
	settlesBack(r *waiter[K])                            // and is about to return
	ends(x waitlist.Ended)                               // OnEnd begins
	endsBack(f fate)                                     // and is about to return, panic or exit
	asked(o op, key K)                                   // a predicate
	sending(r *waiter[K])                                // a Wait's send is called
	leaves(r *waiter[K], reasons ...error) bool          // a Wait's ctx is about to end it; false: never mind
	unsent(r *waiter[K], reasons ...error)               // a Wait's send is about to fail
	patience() bool                                      // Shutdown's ctx is asked: is it over?
	unwinds(r *waiter[K], callback bool, value any)      // the function panics, or exits if value is nil
	panicked(key K, isKey bool, value any, stack []byte) // OnPanic begins
	panickedBack()                                       // and is about to return
}

// waiter is an Add, a Wait or a Join: one caller who has to be told how an entry ended.
type waiter[K comparable] struct {
	op
	key    K
	chosen chosen
	ledger
	foreseen[K]
}

// ledger is what a racer knows of a waiter.
type ledger struct {
	calls, settledCalls, remindCalls atomic.Int32
	accepted                         atomic.Bool // the call has returned no error
	lost                             atomic.Bool // the call was left by a panic or an exit
	sent, back                       atomic.Bool // its send was called; its callback has returned
	reminding                        atomic.Bool // a reminder runs
}

// chosen is what the options of a call come to.
type chosen struct {
	timeout  *op
	note     any
	given    []*waitlist.Session // by the InSessions, one each
	sessions []*waitlist.Session // the same without nil and repeats
	settled  *op
	remind   *op
	retain   *op
	orJoin   bool
}

// numbers is what most calls give back.
type numbers struct {
	ack waitlist.AckResult
	n   int
	ok  bool
}

// result is all that a call may give back.
type result[K comparable] struct {
	numbers
	err      error
	out      waitlist.Outcome[K]
	parked   []waitlist.Parked[K]
	panicked any
	exited   bool
}

// differs tells what is wrong with the answer of a call that gives back numbers and no error.
func (got result[K]) differs(want numbers) error {
	if got.numbers != want || got.err != nil {
		return fmt.Errorf("returned %+v and %v, want %+v", got.numbers, got.err, want)
	}
	return nil
}

var (
	errSend     = errors.New("send failed")
	errGivenUp  = errors.New("given up")
	errPatience = errors.New("no patience left")
)

// clockTime is the time on a list that is about to read its clock.
func (w *world[K]) clockTime() time.Duration {
	reading := w.clock.FakeClock.Now().Sub(kit.FakeStart) + time.Duration(w.clock.Skew.Load())
	return max(reading, time.Duration(w.latest.Load()))
}

// options makes the Options of the list, and what they refer to.
func (w *world[K]) options() waitlist.Options {
	w.clock = kit.NewHandClock()
	w.latest.Store(math.MinInt64)
	w.clock.Bend = func(now time.Time) time.Time {
		reading := int64(now.Sub(kit.FakeStart))
		for latest := w.latest.Load(); reading > latest && !w.latest.CompareAndSwap(latest, reading); {
			latest = w.latest.Load()
		}
		return now
	}
	for i := range w.sessions {
		w.sessions[i].Store(new(waitlist.Session))
	}
	o := waitlist.Options{
		Name: "proof", Timeout: w.timeout, Capacity: w.capacity, Shards: w.shards, Clock: w.clock,
		ManualSweep: w.setup.clock == sweptByOwner, TrackPeers: w.trackPeers,
	}
	if w.setup.clock == sweptAtIntervals {
		o.SweepInterval = interval
	}
	if hook, ok := w.hook(hookOnPanic); ok {
		o.OnPanic = func(key, value any, stack []byte) {
			k, isKey := key.(K) // nil is a key, too
			w.witness.panicked(k, isKey || key == nil, value, stack)
			w.nth(hook)
			w.witness.panickedBack()
		}
	}
	if hook, ok := w.hook(hookOnEnd); ok {
		o.OnEnd = func(x waitlist.Ended) {
			w.witness.ends(x)
			f := returns
			if w.nth(hook) {
				f = hook.fate
			}
			w.witness.endsBack(f)
			w.unwind(nil, f, true)
		}
	}
	if w.executor != noExecutor {
		o.Executor = w.execute
	}
	return o
}

// nth does what a hook has to do on every n-th call, and tells whether it was one.
func (w *world[K]) nth(hook op) bool {
	if w.hooked.Add(1)%int64(hook.n) != 0 {
		return false
	}
	w.script(hook)
	return true
}

// An executor panics or exits only among the first maxUnwinding callbacks. Each exit deepens the stack on which the fake
// clock goes on, and to report a panic takes as long as the stack is deep.
const maxUnwinding = 100

func (w *world[K]) execute(run func()) {
	if hook, ok := w.hook(hookExecutor); ok {
		w.nth(hook)
	}
	n := w.handed.Add(1)
	unwinds := w.executor == unwinding && n <= maxUnwinding
	switch {
	case w.executor == queued:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.runs = append(w.runs, run)
	case unwinds && n%6 == 0:
		w.unwind(nil, panics, true)
	case unwinds && n%6 == 3:
		w.unwind(nil, exits, true)
	default:
		run()
		run()
	}
}

// runOne lets a queued executor run the first of what it was given.
func (w *world[K]) runOne() {
	w.mu.Lock()
	var run func()
	if len(w.runs) > 0 {
		run, w.runs = w.runs[0], w.runs[1:]
	}
	w.mu.Unlock()
	if run != nil {
		defer run() // does nothing
		run()
	}
}

// session returns the session of an operation. Number 0 is none.
func (w *world[K]) session(o op) *waitlist.Session {
	if o.session == 0 {
		return nil
	}
	return w.sessions[o.session].Load()
}
