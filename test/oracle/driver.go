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

// driver performs operations on a real list and supplies their callbacks, which report to an observer: a model, which
// compares, or a racer, which counts.
type driver[K comparable] struct {
	setup
	list            List[K]
	performSpecific func(o op, r *request[K]) result[K] // operations specific to the kind of list
	observer        observer[K]
	clock           *kit.HookedClock
	latest          atomic.Int64 // the highest reading that the clock has given out; the list holds it there
	sessions        [4]atomic.Pointer[waitlist.Session]
	calm            bool         // no callback panics, exits or calls the list
	allowJumps      bool         // the clock may be set while a timer sweeps by it
	limitExits      bool         // to maxUnwinding, since hooks that add requests can cause thousands in one call
	submitted       atomic.Int64 // callbacks that the executor was given
	exits           atomic.Int64 // exits, and the panics after the first exit
	hooked          atomic.Int64 // calls of hooks

	mu      sync.Mutex
	runs    []func()    // those that it has not run yet; guarded by mu, like callers
	callers []caller[K] // idle
}

// observer sees each call that the list makes into user code.
type observer[K comparable] interface {
	step(o op)                                                // performs a nested operation
	callbackBegins(r *request[K], out waitlist.Outcome[K])    // a callback begins
	callbackEnds(r *request[K])                               // and is about to return, panic or exit
	remindBegins(r *request[K], t waitlist.Tally)             // a reminder begins
	remindEnds(r *request[K], again time.Duration)            // and is about to end; again is 0 if it panics or exits
	onSettledBegins(r *request[K], t waitlist.Tally)          // an OnSettled callback begins
	onSettledEnds(r *request[K])                              // and is about to return
	onEndBegins(x waitlist.Ended)                             // OnEnd begins
	onEndEnds(f termination)                                  // and is about to return, panic or exit
	predicateCalled(o op, key K)                              // FailFunc's predicate is called
	sendBegins(r *request[K])                                 // a Wait's send is called
	cancelWait(r *request[K], reasons ...error) bool          // a Wait is about to block; true cancels its ctx
	sendFails(r *request[K], reasons ...error)                // a Wait's send is about to fail
	cancelShutdown() bool                                     // Shutdown is about to block; true cancels its ctx
	unwinds(r *request[K], callback bool, value any)          // the function panics, or exits if value is nil
	onPanicBegins(key K, isKey bool, value any, stack []byte) // OnPanic begins
	onPanicEnds()                                             // and is about to return
}

// request is one call of Add, Wait or Join.
type request[K comparable] struct {
	op
	key  K
	opts requestOptions
	racerState
	oracleState[K]
}

// racerState is the racer's state of a request.
type racerState struct {
	calls, settledCalls, remindCalls atomic.Int32
	admitted                         atomic.Bool // the call has returned no error
	lost                             atomic.Bool // the call was left by a panic or an exit
	sent, returned                   atomic.Bool // its send was called, or AddOrJoin has added; its callback has returned
	reminding                        atomic.Bool // a reminder runs
}

// requestOptions holds the options that are in effect for a request.
type requestOptions struct {
	timeout  *op
	note     any
	given    []*waitlist.Session // by the InSessions, one each
	sessions []*waitlist.Session // the same without nil and repeats
	settled  *op
	remind   *op
	retain   *op
	message  *op
	orJoin   bool
}

// scalars holds the return values that can be compared with ==.
type scalars struct {
	ack waitlist.AckResult
	n   int
	ok  bool
}

// result is everything that a call may return.
type result[K comparable] struct {
	scalars
	err      error
	out      waitlist.Outcome[K]
	parked   []waitlist.Parked[K]
	owed     []owed[K]
	panicked any
	exited   bool
}

// owed is what Outstanding yields.
type owed[K comparable] struct {
	key     K
	message any
}

// differs checks a call that must return want and no error.
func (got result[K]) differs(want scalars) error {
	if got.scalars != want || got.err != nil {
		return fmt.Errorf("returned %+v and %v, want %+v", got.scalars, got.err, want)
	}
	return nil
}

var (
	errSend             = fmt.Errorf("send failed: %w", errRejected)
	errWaitCanceled     = fmt.Errorf("wait canceled: %w", errRejected)
	errShutdownCanceled = errors.New("shutdown canceled")
)

func peerName(p waitlist.PeerID) string { return fmt.Sprintf("<%d>", p) }

// clockTime is the time on a list that is about to read its clock.
func (d *driver[K]) clockTime() time.Duration {
	reading := d.clock.FakeClock.Now().Sub(kit.StartTime) + time.Duration(d.clock.Skew.Load())
	return max(reading, time.Duration(d.latest.Load()))
}

// options makes the Options of the list, and what they refer to.
func (d *driver[K]) options() waitlist.Options {
	d.clock = kit.NewHookedClock()
	d.latest.Store(math.MinInt64)
	d.clock.OnNow = func(now time.Time) time.Time {
		reading := int64(now.Sub(kit.StartTime))
		for latest := d.latest.Load(); reading > latest && !d.latest.CompareAndSwap(latest, reading); {
			latest = d.latest.Load()
		}
		return now
	}
	for i := range d.sessions {
		d.sessions[i].Store(new(waitlist.Session))
	}
	o := waitlist.Options{
		Name: "proof", Timeout: d.timeout, Capacity: d.capacity, Shards: d.shards, Clock: d.clock,
		ManualSweep: d.setup.clock == sweptByOwner, TrackPeers: d.trackPeers,
	}
	if d.named {
		o.PeerName = peerName
	}
	if d.setup.clock == sweptAtIntervals {
		o.SweepInterval = interval
	}
	if hook, ok := d.hook(hookOnPanic); ok {
		o.OnPanic = func(key, value any, stack []byte) {
			k, isKey := key.(K) // nil is a key, too
			d.observer.onPanicBegins(k, isKey || key == nil, value, stack)
			d.nth(hook)
			d.observer.onPanicEnds()
		}
	}
	if hook, ok := d.hook(hookOnEnd); ok {
		o.OnEnd = func(x waitlist.Ended) {
			d.observer.onEndBegins(x)
			f := returns
			if d.nth(hook) {
				f = hook.termination
			}
			d.observer.onEndEnds(f)
			d.unwind(nil, f, true)
		}
	}
	if d.executor != noExecutor {
		o.Executor = d.execute
	}
	return o
}

// nth performs a hook's nested operations on every n-th call, and reports whether it did.
func (d *driver[K]) nth(hook op) bool {
	if d.hooked.Add(1)%int64(hook.n) != 0 {
		return false
	}
	d.performNested(hook)
	return true
}

// An executor panics or exits only among the first maxUnwinding callbacks. Each exit deepens the stack on which the fake
// clock continues, and to report a panic takes as long as the stack is deep.
const maxUnwinding = 100

func (d *driver[K]) execute(run func()) {
	if hook, ok := d.hook(hookExecutor); ok {
		d.nth(hook)
	}
	n := d.submitted.Add(1)
	unwinds := d.executor == unwinding && n <= maxUnwinding
	switch {
	case d.executor == queued:
		d.mu.Lock()
		defer d.mu.Unlock()
		d.runs = append(d.runs, run)
		return
	case unwinds && n%6 == 0:
		d.unwind(nil, panics, true)
	case unwinds && n%6 == 3:
		d.unwind(nil, exits, true)
	}
	run()
	run()
}

// runOne lets a queued executor run the first of what it was given.
func (d *driver[K]) runOne() {
	d.mu.Lock()
	var run func()
	if len(d.runs) > 0 {
		run, d.runs = d.runs[0], d.runs[1:]
	}
	d.mu.Unlock()
	if run != nil {
		defer run() // does nothing
		run()
	}
}

// session returns the session of an operation. Number 0 is none.
func (d *driver[K]) session(o op) *waitlist.Session {
	if o.session == 0 {
		return nil
	}
	return d.sessions[o.session].Load()
}
