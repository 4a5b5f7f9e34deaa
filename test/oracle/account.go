package oracle

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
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

// run does the plans at once and looks at what is left.
func (w *racer[K]) run(plans []plan) error {
	defer w.dismiss()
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
	<-w.list.Done()
	w.over.Store(true)
	return errors.Join(w.failure, w.account(), inspect(w.list))
}

func (w *racer[K]) hasRuns() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.runs) > 0
}

// watch looks at the books while they are written.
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
			w.failf("books do not balance: %+v after %+v", st, last)
		case w.exactLen && w.capacity > 0 && st.Parked+st.Settling+st.Retained > w.capacity:
			w.failf("over the capacity of %d: %+v", w.capacity, st)
		}
		last = st
		spoil(w.list)
	}
}

// account compares the books with what the callers know.
func (w *racer[K]) account() error {
	st := w.list.Stats()
	if st.Parked != 0 || st.Running != 0 || st.Settling != 0 || st.Retained != 0 || w.list.Len() != 0 {
		return fmt.Errorf("after the end: %+v", st)
	}
	for i := range w.sessions {
		if n := w.sessions[i].Load().Len(); n != 0 {
			return fmt.Errorf("after the end: session %d holds %d", i, n)
		}
	}
	// With these, an entry need not have exactly one waiter.
	joins := slices.ContainsFunc(w.all, func(r *waiter[K]) bool { return r.kind == opJoin || r.chosen.orJoin || r.chosen.retain != nil })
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

// audit tells whether a waiter was told what it had to be told, once.
func (r *waiter[K]) audit() error {
	calls, settled := r.calls.Load(), r.settledCalls.Load()
	if r.lost.Load() { // a panic that came through the call took with it whether it parked
		r.accepted.Store(calls > 0 || settled > 0)
	}
	switch accepted := r.accepted.Load(); {
	case r.kind != opWait && (calls == 1) != accepted || calls > 1:
		return fmt.Errorf("%s of key %d was called %d times; accepted: %v", kindNames[r.kind], r.op.key, calls, accepted)
	case settled > 1 || settled == 1 && (!accepted || r.chosen.settled == nil):
		return fmt.Errorf("%s of key %d settled %d times; accepted: %v", kindNames[r.kind], r.op.key, settled, accepted)
	case settled == 0 && r.chosen.settled != nil && accepted && !r.lost.Load() && (r.kind == opAdd || !r.chosen.orJoin || r.sent.Load()):
		return fmt.Errorf("%s of key %d never settled", kindNames[r.kind], r.op.key)
	}
	return nil
}

// compareEnds compares the books with what calls returned and functions were told.
func (w *racer[K]) compareEnds(st *waitlist.Stats, joins bool) error {
	reached, unreachable := int64(st.Reached), int64(st.Unreachable)
	for _, end := range ends {
		booked, told := int64(*counter(st, end)), w.told[end].Load()
		if told != booked && !w.lost.Load() {
			return fmt.Errorf("%v: %d are in the books, but %d were told", end, booked, told)
		}
		if heard := w.heard[end].Load(); w.has(hookOnEnd) && heard != booked {
			return fmt.Errorf("%v: %d are in the books, but OnEnd was told of %d", end, booked, heard)
		}
		said := w.sums[end].Load()
		switch {
		case w.lost.Load():
		case end == waitlist.EndCanceled || end == waitlist.EndSendFailed || end == waitlist.EndClosed: // no numbers are returned
		case end == waitlist.EndReached || end == waitlist.EndUnreachable: // PeerDown and Nack do not say which
		case joins && (end == waitlist.EndFailed || end == waitlist.EndCompleted): // nor Fail and Complete of how many
		case end == waitlist.EndTimedOut && w.setup.clock != sweptByOwner: // most are swept by the timer
		case said != booked:
			return fmt.Errorf("%v: %d are in the books, but calls said %d", end, booked, said)
		}
	}
	said := w.sums[waitlist.EndReached].Load() + w.sums[waitlist.EndUnreachable].Load()
	if !w.uncounted && !joins && !w.lost.Load() && said != reached+unreachable {
		return fmt.Errorf("%d have reached their end and %d cannot, but calls said %d", reached, unreachable, said)
	}
	return nil
}
