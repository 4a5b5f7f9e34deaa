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

// racer lets several goroutines perform plans on one list at the same time. The results cannot be foreseen, but three
// things must hold in the end. Each waiter that was not refused was told once how its wait ended. The returned
// numbers add up to those of Stats. Nothing is left in the list.
type racer[K comparable] struct {
	world[K]
	exactLen  bool // Len is no sum of several moments
	uncounted bool // calls do not say how many have reached their end

	lost      atomic.Bool                          // a call was left by a panic or an exit, its result with it
	sums      [waitlist.EndClosed + 1]atomic.Int64 // what calls said that they had ended
	told      [waitlist.EndClosed + 1]atomic.Int64 // what callbacks and Waits were told
	heard     [waitlist.EndClosed + 1]atomic.Int64 // what OnEnd was
	steps     atomic.Int64
	panics    atomic.Int64
	caught    atomic.Int64 // by OnPanic
	reminders atomic.Int64
	over      atomic.Bool // Done is closed

	guard   sync.Mutex
	all     []*waiter[K] // guarded by guard, like failure
	failure error
}

func newRacer[K comparable](s setup) *racer[K] {
	r := &racer[K]{}
	r.setup, r.unsteady = s, true
	r.witness = r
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
	r := w.newWaiter(o)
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

// record enters what a call has returned.
func (w *racer[K]) record(o op, r *waiter[K], got *result[K]) {
	switch o.kind {
	case opAdd, opJoin:
		r.accepted.Store(got.err == nil)
	case opWait:
		r.accepted.Store(got.out.End != 0)
		w.told[got.out.End].Add(1)
		if (got.out.End == 0) != errors.Is(got.err, waitlist.ErrNotParked) {
			w.failf("a Wait returned %+v and %v", got.out, got.err)
		}
	}
	if end, ended := got.ended(o); end != 0 {
		w.sums[end].Add(int64(ended))
	}
}

// ended tells how many waiters a call says that it has ended, and how.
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
	case opEnd:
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

// alive complains if the list calls something when it is done.
func (w *racer[K]) alive() {
	if w.over.Load() {
		w.failf("called after Done was closed")
	}
}

func (w *racer[K]) called(r *waiter[K], out waitlist.Outcome[K]) {
	w.alive()
	if n := r.calls.Load(); n != 1 {
		w.failf("callback called %d times, now with %+v", n, out)
	}
	if (out.Err == nil) != (out.End == waitlist.EndReached || out.End == waitlist.EndCompleted) || errors.Is(out.Err, waitlist.ErrNotParked) {
		w.failf("outcome %+v", out)
	}
	w.told[out.End].Add(1)
}

func (w *racer[K]) returning(r *waiter[K]) { r.back.Store(true) }

func (w *racer[K]) settles(r *waiter[K], _ waitlist.Tally) {
	w.alive()
	if n := r.settledCalls.Load(); n != 1 {
		w.failf("settled %d times", n)
	}
	if r.kind == opAdd && !r.back.Load() {
		w.failf("settled before its callback was back")
	}
}

func (w *racer[K]) settlesBack(*waiter[K]) {}

func (w *racer[K]) reminds(r *waiter[K], _ waitlist.Tally) {
	w.alive()
	w.reminders.Add(1)
	if r.reminding.Swap(true) {
		w.failf("two reminders of one entry at once")
	}
	if r.settledCalls.Load() > 0 && r.calls.Load() == 0 && r.kind == opAdd {
		w.failf("reminded, settled, and not called")
	}
}

func (w *racer[K]) remindsBack(r *waiter[K], _ time.Duration) { r.reminding.Store(false) }

func (w *racer[K]) ends(x waitlist.Ended) {
	w.alive()
	w.heard[x.End].Add(1)
	if x.Waited < 0 {
		w.failf("OnEnd was told of a wait of %v", x.Waited)
	}
}

func (w *racer[K]) endsBack(fate)                         {}
func (w *racer[K]) panickedBack()                         {}
func (w *racer[K]) asked(op, K)                           {}
func (w *racer[K]) sending(r *waiter[K])                  { r.sent.Store(true) }
func (w *racer[K]) leaves(*waiter[K], ...error) bool      { return true }
func (w *racer[K]) unsent(*waiter[K], ...error)           {}
func (w *racer[K]) patience() bool                        { return true }
func (w *racer[K]) panicked(_ K, _ bool, _ any, _ []byte) { w.caught.Add(1) }

func (w *racer[K]) unwinds(_ *waiter[K], callback bool, value any) {
	if callback && value != nil {
		w.panics.Add(1)
	}
}
