package oracle

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// The functions that the list calls come here.

func (m *model[K]) called(r *waiter[K], out waitlist.Outcome[K]) {
	m.catchUp()
	if m.ended[r] == nil {
		m.surprised()
	}
	x := m.ended[r]
	if x == nil {
		m.failf("key %v: called with %+v, though nothing has ended it, or called twice", r.key, out)
		return
	}
	delete(m.ended, r)
	m.fail(m.toldOf(x))
	m.fail(m.inLine(r))
	m.fail(compareOutcome(r, x, &out))
	m.show(out.Tally)
	m.check()
}

// inLine tells whether it is a callback's turn among those of its entry. An executor that panics keeps no order.
func (m *model[K]) inLine(r *waiter[K]) error {
	i := slices.Index(r.of.line, r)
	if i < 0 {
		return nil // it has left early
	}
	r.of.line = slices.Delete(r.of.line, i, i+1)
	if i > 0 && m.executor != unwinding {
		return fmt.Errorf("key %v: called before %d that have joined earlier", r.key, i)
	}
	return nil
}

func (m *model[K]) returning(r *waiter[K]) {
	m.over(r.fate, func() {
		m.running--
		r.of.unreturned--
	})
}

// over enters that a function is back. One that panics is not before OnPanic is.
func (m *model[K]) over(f fate, enter func()) {
	if f == panics && m.has(hookOnPanic) {
		m.pending = enter
	} else {
		enter()
	}
}

func (m *model[K]) reminds(r *waiter[K], t waitlist.Tally) {
	m.nothingTold()
	m.catchUp()
	want, due := m.remind[r.of]
	if !due {
		m.surprised()
		want, due = m.remind[r.of]
	}
	if !due || r != r.of.first {
		m.failf("key %v: reminded, though it was not due, or twice", r.key)
		return
	}
	delete(m.remind, r.of)
	m.fail(want.differs(t))
	m.show(t)
	m.check()
}

func (m *model[K]) remindsBack(r *waiter[K], again time.Duration) {
	m.over(r.chosen.remind.fate, func() { m.remindedBack(r.of, again) })
}

func (m *model[K]) settles(r *waiter[K], t waitlist.Tally) {
	m.nothingTold()
	m.catchUp()
	want, due := m.settled[r.of]
	if !due {
		m.surprised()
		want, due = m.settled[r.of]
	}
	switch {
	case !due || r != r.of.first:
		m.failf("key %v: told that it has settled, though it has not, or told twice", r.key)
		return
	case r.of.unreturned > 0:
		m.failf("key %v: told that it has settled before %d callbacks are back", r.key, r.of.unreturned)
	}
	delete(m.settled, r.of)
	m.fail(want.differs(t))
	m.show(t)
	m.check()
}

func (m *model[K]) settlesBack(r *waiter[K]) {
	m.over(r.chosen.settled.fate, func() { m.running-- })
}

// ends hears OnEnd, which does not say whose end it is. If a callback follows, that is the one.
func (m *model[K]) ends(x waitlist.Ended) {
	m.nothingTold()
	m.catchUp()
	if len(m.frames) == 0 {
		m.failf("OnEnd is called by nobody")
		return
	}
	if !m.foresaw(x) {
		m.surprised()
	}
	m.frame().told = &telling{Ended: x}
	m.show(x.Tally)
	m.check()
}

// foresaw tells whether an end was foreseen that OnEnd may be told in these words.
func (m *model[K]) foresaw(x waitlist.Ended) bool {
	matches := func(want *ending) bool { return want.compareEnded(x) == nil }
	return slices.ContainsFunc(m.untold, matches) || slices.ContainsFunc(slices.Collect(maps.Values(m.ended)), matches)
}

func (m *model[K]) endsBack(f fate) {
	if told := m.frame().told; told != nil {
		m.over(f, func() { told.back = true })
	}
}

// toldOf tells whether OnEnd was told of an end just before its callback.
func (m *model[K]) toldOf(x *ending) error {
	told := m.frame().told
	m.frame().told = nil
	switch {
	case told != nil:
		return x.compareEnded(told.Ended)
	case m.onEnd:
		return fmt.Errorf("OnEnd was not told of %+v", x)
	}
	return nil
}

// nothingTold makes sure that what OnEnd was told last was the end of a Wait: no callback follows.
func (m *model[K]) nothingTold() {
	if len(m.frames) == 0 || m.frame().told == nil || !m.frame().told.back {
		return
	}
	told := m.frame().told
	m.frame().told = nil
	i := slices.IndexFunc(m.untold, func(x *ending) bool { return x.compareEnded(told.Ended) == nil })
	if i < 0 {
		m.surprised()
		i = slices.IndexFunc(m.untold, func(x *ending) bool { return x.compareEnded(told.Ended) == nil })
	}
	if i < 0 {
		m.failf("OnEnd was told of %v after %v, with %+v, of which no callback and no Wait was",
			told.End, told.Waited, viewOf(told.Tally))
		return
	}
	m.untold = slices.Delete(m.untold, i, i+1)
	m.running--
}

func (m *model[K]) sending(*waiter[K]) {}

func (m *model[K]) leaves(r *waiter[K], reasons ...error) bool {
	m.nothingTold()
	m.catchUp()
	if !m.isParked(r) {
		return false
	}
	m.leave(r, ways{end: waitlist.EndCanceled, match: reasons})
	return true
}

// unsent foresees what a Wait does whose send fails: nobody else's wait makes sense any more.
func (m *model[K]) unsent(r *waiter[K], reasons ...error) {
	m.nothingTold()
	m.catchUp()
	if !r.of.over {
		m.end(r.of, ways{end: waitlist.EndSendFailed, match: reasons})
	}
}

func (m *model[K]) patience() bool {
	m.nothingTold()
	m.catchUp()
	held := len(m.oracle.parked) + len(m.oracle.settling)
	if held > 0 {
		m.frame().gaveBack += m.giveBack()
	}
	return held > 0
}

func (m *model[K]) unwinds(r *waiter[K], callback bool, value any) {
	f := m.frame()
	if callback && value != nil {
		m.books.CallbackPanics++
	}
	switch {
	case value == nil:
		f.exits = true
	case callback && m.has(hookOnPanic):
		m.panics = append(m.panics, panicked[K]{value, r, m.pending})
		m.pending = nil
	case f.first == nil:
		f.first = value
	}
}

func (m *model[K]) panicked(key K, isKey bool, value any, stack []byte) {
	n := len(m.panics) - 1
	if n < 0 || m.panics[n].value != value || len(stack) == 0 {
		m.failf("OnPanic was told of %v, want %+v; %d bytes of stack", value, m.panics, len(stack))
		return
	}
	r := m.panics[n].of
	m.told = append(m.told, m.panics[n].over)
	m.panics = m.panics[:n]
	if !isKey || r != nil && key != r.key && r.key == r.key {
		m.failf("OnPanic was told of key %v, want %v", key, r.key)
	}
	m.list.Len() // no lock is held
}

func (m *model[K]) panickedBack() {
	n := len(m.told) - 1
	if n < 0 {
		return
	}
	over := m.told[n]
	if m.told = m.told[:n]; over != nil {
		over()
	}
}
