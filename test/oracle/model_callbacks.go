package oracle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// This file implements observer for the model.

func (m *model[K]) callbackBegins(r *request[K], out waitlist.Outcome[K]) {
	m.catchUp()
	if m.ended[r] == nil {
		m.inferSweep()
	}
	x := m.ended[r]
	if x == nil {
		m.failf("key %v: called with %+v, though nothing has ended it, or called twice", r.key, out)
		return
	}
	delete(m.ended, r)
	m.fail(m.matchOnEnd(x))
	m.fail(m.checkOrder(r))
	m.fail(compareOutcome(r, x, &out))
	m.keepTally(out.Tally)
	m.check()
}

// checkOrder checks that an entry's callbacks run in order of joining. An executor that panics keeps no order.
func (m *model[K]) checkOrder(r *request[K]) error {
	i := slices.Index(r.entry.callbackOrder, r)
	if i < 0 {
		return nil // it has left early
	}
	r.entry.callbackOrder = slices.Delete(r.entry.callbackOrder, i, i+1)
	if i > 0 && m.executor != unwinding {
		return fmt.Errorf("key %v: called before %d that have joined earlier", r.key, i)
	}
	return nil
}

func (m *model[K]) callbackEnds(r *request[K]) {
	m.recordReturn(r.termination, func() {
		m.running--
		r.entry.unreturned--
	})
}

// recordReturn records that a callback has returned. One that panics counts as running until OnPanic has returned.
func (m *model[K]) recordReturn(f termination, record func()) {
	if f == panics && m.has(hookOnPanic) {
		m.pending = record
	} else {
		record()
	}
}

func (m *model[K]) remindBegins(r *request[K], t waitlist.Tally) {
	m.flushOnEnd()
	m.catchUp()
	want, due := m.remindDue[r.entry]
	if !due {
		m.inferSweep()
		want, due = m.remindDue[r.entry]
	}
	if !due || r != r.entry.first {
		m.failf("key %v: reminded, though it was not due, or twice", r.key)
		return
	}
	delete(m.remindDue, r.entry)
	m.fail(want.differs(t))
	m.keepTally(t)
	m.check()
}

func (m *model[K]) remindEnds(r *request[K], again time.Duration) {
	m.recordReturn(r.opts.remind.termination, func() { m.reminderReturned(r.entry, again) })
}

func (m *model[K]) onSettledBegins(r *request[K], t waitlist.Tally) {
	m.flushOnEnd()
	m.catchUp()
	want, due := m.settledDue[r.entry]
	if !due {
		m.inferSweep()
		want, due = m.settledDue[r.entry]
	}
	switch {
	case !due || r != r.entry.first:
		m.failf("key %v: OnSettled was called early or twice", r.key)
		return
	case r.entry.unreturned > 0:
		m.failf("key %v: OnSettled was called before %d callbacks returned", r.key, r.entry.unreturned)
	}
	delete(m.settledDue, r.entry)
	m.fail(want.differs(t))
	m.keepTally(t)
	m.check()
}

func (m *model[K]) onSettledEnds(r *request[K]) {
	m.recordReturn(r.opts.settled.termination, func() { m.running-- })
}

// onEndBegins observes OnEnd, which gets no key. It belongs to the callback that follows, or else to a Wait.
func (m *model[K]) onEndBegins(x waitlist.Ended) {
	m.flushOnEnd()
	m.catchUp()
	if len(m.frames) == 0 {
		m.failf("OnEnd was called outside any operation")
		return
	}
	if !m.expectsEnd(x) {
		m.inferSweep()
	}
	m.frame().lastOnEnd = &onEndCall{Ended: x}
	m.keepTally(x.Tally)
	m.check()
}

// expectsEnd reports whether x matches an end that is due.
func (m *model[K]) expectsEnd(x waitlist.Ended) bool {
	matches := func(want *expectedOutcome) bool { return want.compareEnded(x) == nil }
	return slices.ContainsFunc(m.onEndDue, matches) || slices.ContainsFunc(slices.Collect(maps.Values(m.ended)), matches)
}

func (m *model[K]) onEndEnds(f termination) {
	if observed := m.frame().lastOnEnd; observed != nil {
		m.recordReturn(f, func() { observed.returned = true })
	}
}

// matchOnEnd checks that OnEnd was called just before the request's callback.
func (m *model[K]) matchOnEnd(x *expectedOutcome) error {
	observed := m.frame().lastOnEnd
	m.frame().lastOnEnd = nil
	switch {
	case observed != nil:
		return x.compareEnded(observed.Ended)
	case m.onEnd:
		return fmt.Errorf("OnEnd was not called for %+v", x)
	}
	return nil
}

// flushOnEnd matches the latest OnEnd call with a Wait, once it is clear that no callback follows it.
func (m *model[K]) flushOnEnd() {
	if len(m.frames) == 0 || m.frame().lastOnEnd == nil || !m.frame().lastOnEnd.returned {
		return
	}
	observed := m.frame().lastOnEnd
	m.frame().lastOnEnd = nil
	i := slices.IndexFunc(m.onEndDue, func(x *expectedOutcome) bool { return x.compareEnded(observed.Ended) == nil })
	if i < 0 {
		m.inferSweep()
		i = slices.IndexFunc(m.onEndDue, func(x *expectedOutcome) bool { return x.compareEnded(observed.Ended) == nil })
	}
	if i < 0 {
		m.failf("OnEnd was called with %v after %v, with %+v, which matches no callback or Wait",
			observed.End, observed.Waited, viewOf(observed.Tally))
		return
	}
	m.onEndDue = slices.Delete(m.onEndDue, i, i+1)
	m.running--
}

func (m *model[K]) sendBegins(*request[K]) {}

func (m *model[K]) cancelWait(r *request[K], reasons ...error) bool {
	m.flushOnEnd()
	m.catchUp()
	if !m.isParked(r) {
		return false
	}
	m.leave(r, endReason{end: waitlist.EndCanceled, match: reasons})
	return true
}

// sendFails predicts a failed send, which ends the entry for all its requests.
func (m *model[K]) sendFails(r *request[K], reasons ...error) {
	m.flushOnEnd()
	m.catchUp()
	if !r.entry.ended {
		m.end(r.entry, endReason{end: waitlist.EndSendFailed, match: reasons, exact: reasons[0]})
	}
}

func (m *model[K]) cancelShutdown() bool {
	m.flushOnEnd()
	m.catchUp()
	held := len(m.oracle.parked) + len(m.oracle.settling)
	if held > 0 {
		m.frame().aborted += m.abortAll()
	}
	return held > 0
}

func (m *model[K]) unwinds(r *request[K], callback bool, value any) {
	f := m.frame()
	if callback && value != nil {
		m.counters.CallbackPanics++
	}
	switch {
	case value == nil:
		f.exits = true
	case callback && m.has(hookOnPanic):
		m.panics = append(m.panics, pendingPanic[K]{value, r, m.pending})
		m.pending = nil
	case f.firstPanic == nil:
		f.firstPanic = value
	}
}

func (m *model[K]) onPanicBegins(key K, isKey bool, value any, stack []byte) {
	n := len(m.panics) - 1
	if n < 0 || m.panics[n].value != value || len(stack) == 0 {
		m.failf("OnPanic was called with %v, want %+v; %d bytes of stack", value, m.panics, len(stack))
		return
	}
	r := m.panics[n].request
	m.afterOnPanic = append(m.afterOnPanic, m.panics[n].afterReport)
	m.panics = m.panics[:n]
	if !isKey || r != nil && key != r.key && r.key == r.key {
		m.failf("OnPanic was called with key %v, want %v", key, r.key)
	}
	m.list.Len() // no lock is held
}

func (m *model[K]) onPanicEnds() {
	n := len(m.afterOnPanic) - 1
	if n < 0 {
		return
	}
	over := m.afterOnPanic[n]
	if m.afterOnPanic = m.afterOnPanic[:n]; over != nil {
		over()
	}
}
