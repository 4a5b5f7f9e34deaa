package oracle

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// ends are all ways in which an entry can end.
var ends = func() (all []waitlist.End) {
	for end := waitlist.EndReached; end <= waitlist.EndClosed; end++ {
		all = append(all, end)
	}
	return all
}()

func sumOfEnds(st waitlist.Stats) (n uint64) {
	for _, end := range ends {
		n += *counter(&st, end)
	}
	return n
}

// run performs the plans concurrently, closes the list, and audits it.
func (w *racer[K]) run(plans []plan) error {
	defer w.stopCallers()
	stop := make(chan struct{})
	var watcher, racers sync.WaitGroup
	watcher.Go(func() { w.watch(stop) })
	for _, p := range plans {
		racers.Go(func() {
			for _, o := range p.ops {
				w.step(o)
			}
		})
	}
	racers.Wait()
	close(stop)
	watcher.Wait()
	w.step(op{kind: opClose})
	for w.hasRuns() {
		w.step(op{kind: opRun})
	}
	select {
	case <-w.list.Done():
		w.done.Store(true)
	case <-after(HangAfter / 2): // before the watchdog, whose stacks would not show what is missing
		w.failf("Done is not closed")
	}
	return errors.Join(w.failure, w.auditList(), checkInvariants(w.list))
}

func (w *racer[K]) hasRuns() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.runs) > 0
}

// watch checks that Stats is consistent while the plans run.
func (w *racer[K]) watch(stop chan struct{}) {
	for last := (waitlist.Stats{}); ; {
		select {
		case <-stop:
			return
		default:
		}
		st := w.list.Stats()
		over := sumOfEnds(st)
		switch {
		case st.Added != uint64(st.Parked)+over || over < sumOfEnds(last) || st.Running < 0 || st.Settling < 0 || st.Retained < 0:
			w.failf("counters do not add up: %+v after %+v", st, last)
		case w.exactLen && w.capacity > 0 && st.Parked+st.Settling+st.Retained > w.capacity:
			w.failf("over the capacity of %d: %+v", w.capacity, st)
		}
		last = st
		kit.PoisonFreeMemory(w.list)
		runtime.Gosched() // or the racers wait for a core
	}
}

// auditList compares the final Stats with what the callers saw.
func (w *racer[K]) auditList() error {
	st := w.list.Stats()
	if st.Parked != 0 || st.Running != 0 || st.Settling != 0 || st.Retained != 0 || w.list.Len() != 0 {
		return fmt.Errorf("after the end: %+v", st)
	}
	for i := range w.sessions {
		if n := w.sessions[i].Load().Len(); n != 0 {
			return fmt.Errorf("after the end: session %d holds %d", i, n)
		}
	}
	// With these, an entry need not have exactly one request.
	joins := slices.ContainsFunc(w.all, func(r *request[K]) bool { return r.kind == opJoin || r.opts.orJoin || r.opts.retain != nil })
	for _, r := range w.all {
		if err := r.audit(); err != nil {
			return err
		}
	}
	if panics := w.panics.Load(); st.CallbackPanics != uint64(panics) || w.has(hookOnPanic) && w.caught.Load() != panics {
		return fmt.Errorf("%d callbacks panicked; %d were counted and %d reported", panics, st.CallbackPanics, w.caught.Load())
	}
	if n := w.reminders.Load(); st.Reminded != uint64(n) {
		return fmt.Errorf("%d reminders were called, and %d counted", n, st.Reminded)
	}
	return w.compareEnds(&st, joins)
}

// audit checks that each callback ran once if the request was admitted, and otherwise never.
func (r *request[K]) audit() error {
	calls, settled := r.calls.Load(), r.settledCalls.Load()
	if r.lost.Load() { // the call did not return, so infer whether it parked
		r.admitted.Store(calls > 0 || settled > 0)
	}
	switch admitted := r.admitted.Load(); {
	case r.kind != opWait && (calls == 1) != admitted || calls > 1:
		return fmt.Errorf("%s of key %d was called %d times; accepted: %v", kindNames[r.kind], r.op.key, calls, admitted)
	case settled > 1 || settled == 1 && (!admitted || r.opts.settled == nil):
		return fmt.Errorf("%s of key %d settled %d times; accepted: %v", kindNames[r.kind], r.op.key, settled, admitted)
	case settled == 0 && r.opts.settled != nil && admitted && !r.lost.Load() && (!r.opts.orJoin || r.sent.Load()):
		return fmt.Errorf("%s of key %d never settled", kindNames[r.kind], r.op.key)
	}
	return nil
}

// compareEnds compares the end counters with return values and callbacks.
func (w *racer[K]) compareEnds(st *waitlist.Stats, joins bool) error {
	reached, unreachable := int64(st.Reached), int64(st.Unreachable)
	for _, end := range ends {
		counted, observed := int64(*counter(st, end)), w.outcomeEnds[end].Load()
		if observed != counted && !w.lost.Load() {
			return fmt.Errorf("%v: %d are in Stats, but %d outcomes were delivered", end, counted, observed)
		}
		if hooked := w.hookEnds[end].Load(); w.has(hookOnEnd) && hooked != counted {
			return fmt.Errorf("%v: %d are in Stats, but OnEnd was called with %d", end, counted, hooked)
		}
		returned := w.returnedEnds[end].Load()
		switch {
		case w.lost.Load():
		case end == waitlist.EndCanceled || end == waitlist.EndSendFailed || end == waitlist.EndClosed: // no numbers are returned
		case end == waitlist.EndReached || end == waitlist.EndUnreachable: // PeerDown and Nack do not say which
		case joins && (end == waitlist.EndFailed || end == waitlist.EndCompleted): // Fail and Complete return no count
		case end == waitlist.EndTimedOut && w.setup.clock != sweptByOwner: // most are swept by the timer
		case returned != counted:
			return fmt.Errorf("%v: %d are in Stats, but calls returned %d", end, counted, returned)
		}
	}
	returned := w.returnedEnds[waitlist.EndReached].Load() + w.returnedEnds[waitlist.EndUnreachable].Load()
	if !w.uncounted && !joins && !w.lost.Load() && returned != reached+unreachable {
		return fmt.Errorf("%d have reached their end and %d cannot, but calls returned %d", reached, unreachable, returned)
	}
	return nil
}
