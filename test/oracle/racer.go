package oracle

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// racer performs several plans on one list concurrently. It predicts no results, but checks in the end that each
// admitted request ended once, that the returned counts add up to Stats, and that the list is empty.
type racer[K comparable] struct {
	driver[K]
	exactLen  bool // Len is atomic, not a sum over shards
	uncounted bool // some calls do not return how many requests they completed

	lost         atomic.Bool                          // a call panicked or exited, so its result is unknown
	returnedEnds [waitlist.EndClosed + 1]atomic.Int64 // ends, by the counts that calls returned
	outcomeEnds  [waitlist.EndClosed + 1]atomic.Int64 // ends, by the outcomes of callbacks and Waits
	hookEnds     [waitlist.EndClosed + 1]atomic.Int64 // ends, by OnEnd
	steps        atomic.Int64
	panics       atomic.Int64
	caught       atomic.Int64 // by OnPanic
	reminders    atomic.Int64
	done         atomic.Bool // Done is closed

	guard   sync.Mutex
	all     []*request[K] // guarded by guard, like failure
	failure error
}

func newRacer[K comparable](s setup) *racer[K] {
	r := &racer[K]{}
	r.setup, r.allowJumps, r.limitExits = s, true, true
	r.observer = r
	return r
}

func (w *racer[K]) failf(format string, args ...any) {
	w.guard.Lock()
	defer w.guard.Unlock()
	if w.failure == nil {
		w.failure = fmt.Errorf(format, args...)
	}
}

func (w *racer[K]) step(o op) {
	if o.kind == opAdd && o.n > 1 {
		for i := range o.n {
			one := o
			one.n, one.key = 1, (o.key+i)%len(keys)
			w.step(one)
		}
		return
	}
	if w.steps.Add(1) > 10*maxSteps && o.kind != opRun && o.kind != opClose {
		return
	}
	r := w.newRequest(o)
	if r != nil {
		w.guard.Lock()
		w.all = append(w.all, r)
		w.guard.Unlock()
	}
	got := w.call(o, r)
	if n := w.list.Len(); w.exactLen && w.capacity > 0 && n > w.capacity {
		w.failf("%d parked, with a capacity of %d", n, w.capacity)
	}
	if got.exited || got.panicked != nil {
		reason := fmt.Sprint(got.panicked)
		if !got.exited && !strings.HasPrefix(reason, "panic ") && !strings.Contains(reason, "unhashable") {
			w.failf("%s: %v", kindNames[o.kind], reason)
		}
		w.lost.Store(true)
		if r != nil {
			r.lost.Store(true)
		}
		return
	}
	w.record(o, r, &got)
}

// record counts the result of a call.
func (w *racer[K]) record(o op, r *request[K], got *result[K]) {
	switch o.kind {
	case opAdd, opJoin:
		r.admitted.Store(got.err == nil)
		r.sent.Store(got.ok)
	case opWait:
		r.admitted.Store(got.out.End != 0)
		w.outcomeEnds[got.out.End].Add(1)
		if (got.out.End == 0) != errors.Is(got.err, waitlist.ErrNotParked) && !mayBeChosen(r, &got.out) {
			w.failf("a Wait returned %+v and %v", got.out, got.err)
		}
	}
	if end, ended := got.ended(o); end != 0 {
		w.returnedEnds[end].Add(int64(ended))
	}
}

// mayBeChosen reports whether the error of a request may come from Fail or from its own send, which pass on a rejection.
func mayBeChosen[K comparable](r *request[K], out *waitlist.Outcome[K]) bool {
	return out.End == waitlist.EndFailed && out.Tally.Cause() == nil || out.End == waitlist.EndSendFailed && r.sent.Load()
}

// ended returns how many requests a call reports as ended, and how.
func (got *result[K]) ended(o op) (end waitlist.End, n int) {
	switch o.kind {
	case opAckBatch, opAdvance, opSetQuorum:
		return waitlist.EndReached, got.n
	case opPeerDown:
		return waitlist.EndUnreachable, got.n
	case opFailFunc, opFailAll:
		return waitlist.EndFailed, got.n
	case opSweep:
		return waitlist.EndTimedOut, got.n
	case opEndSession:
		return waitlist.EndSession, got.n
	case opTruncate:
		return waitlist.EndTruncated, got.n
	case opFail:
		end = waitlist.EndFailed
	case opComplete:
		end = waitlist.EndCompleted
	case opAck, opAckWith:
		end, got.ok = waitlist.EndReached, got.ack == waitlist.AckDecided
	case opNack:
		end, got.ok = waitlist.EndUnreachable, got.ack == waitlist.AckDecided
		if classes[o.n] == waitlist.Fatal {
			end = waitlist.EndFailed
		}
	}
	if got.ok {
		n = 1
	}
	return end, n
}

// checkNotDone fails if a callback runs after Done.
func (w *racer[K]) checkNotDone() {
	if w.done.Load() {
		w.failf("called after Done was closed")
	}
}

func (w *racer[K]) callbackBegins(r *request[K], out waitlist.Outcome[K]) {
	w.checkNotDone()
	if n := r.calls.Load(); n != 1 {
		w.failf("callback called %d times, now with %+v", n, out)
	}
	if (out.Err == nil) != (out.End == waitlist.EndReached || out.End == waitlist.EndCompleted) ||
		errors.Is(out.Reason(), waitlist.ErrNotParked) && !mayBeChosen(r, &out) {
		w.failf("outcome %+v", out)
	}
	w.outcomeEnds[out.End].Add(1)
}

func (w *racer[K]) callbackEnds(r *request[K]) { r.returned.Store(true) }

func (w *racer[K]) onSettledBegins(r *request[K], _ waitlist.Tally) {
	w.checkNotDone()
	if n := r.settledCalls.Load(); n != 1 {
		w.failf("settled %d times", n)
	}
	if r.kind == opAdd && !r.returned.Load() {
		w.failf("settled before its callback returned")
	}
}

func (w *racer[K]) onSettledEnds(*request[K]) {}

func (w *racer[K]) remindBegins(r *request[K], _ waitlist.Tally) {
	w.checkNotDone()
	w.reminders.Add(1)
	if r.reminding.Swap(true) {
		w.failf("two reminders of one entry at once")
	}
	if r.settledCalls.Load() > 0 && r.calls.Load() == 0 && r.kind == opAdd {
		w.failf("reminded, settled, and not called")
	}
}

func (w *racer[K]) remindEnds(r *request[K], _ time.Duration) { r.reminding.Store(false) }

func (w *racer[K]) onEndBegins(x waitlist.Ended) {
	w.checkNotDone()
	w.hookEnds[x.End].Add(1)
	if x.Waited < 0 {
		w.failf("OnEnd was called with a wait of %v", x.Waited)
	}
}

func (w *racer[K]) onEndEnds(termination)                      {}
func (w *racer[K]) onPanicEnds()                               {}
func (w *racer[K]) predicateCalled(op, K)                      {}
func (w *racer[K]) sendBegins(r *request[K])                   { r.sent.Store(true) }
func (w *racer[K]) cancelWait(*request[K], ...error) bool      { return true }
func (w *racer[K]) sendFails(*request[K], ...error)            {}
func (w *racer[K]) cancelShutdown() bool                       { return true }
func (w *racer[K]) onPanicBegins(_ K, _ bool, _ any, _ []byte) { w.caught.Add(1) }

func (w *racer[K]) unwinds(_ *request[K], callback bool, value any) {
	if callback && value != nil {
		w.panics.Add(1)
	}
}
