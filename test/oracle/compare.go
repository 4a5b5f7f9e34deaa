package oracle

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// comparison compares what a call has given back with what it had to.
type comparison[K comparable] func(got result[K]) error

// expect foresees what an operation does. Without a comparison it has to return these numbers and no error.
func (m *model[K]) expect(o op, r *waiter[K], f *frame[K]) (want numbers, compare comparison[K]) {
	switch o.kind {
	case opFailAll:
		want.n = m.endAll(failed(orNone(reasons[o.err])), anyOf)
	case opSweep:
		want.n = m.oracle.sweep(m.now(), true)
	case opEnd:
		want.n = m.endSession(m.sessions[o.session].Load(), reasons[o.err])
	case opAll:
		if len(o.then) > 0 || o.fate != returns {
			return want, anything // of shards that come after the first nobody can say what they held
		}
		return want, func(got result[K]) error { return m.compareParked(got.parked, len(m.oracle.parked)) }
	case opOldest:
		return want, func(got result[K]) error { return m.compareOldest(o, got.parked) }
	case opTick:
		return want, m.ticked
	case opShutdown:
		m.rejectNew()
		return want, func(got result[K]) error { return compareShutdown(got.err, f.gaveBack) }
	case opClose:
		m.giveBack()
	case opJump, opRenew, opRun:
	default:
		return m.foresee(o, r)
	}
	return want, nil
}

func anything[K comparable](result[K]) error { return nil }

// ticked looks at what the timer should have done.
func (m *model[K]) ticked(result[K]) error {
	if m.ticking > 0 || m.setup.clock == sweptByOwner {
		return nil // inside another tick, which goes on
	}
	// What the timer has missed is still parked in the list, and no callback of it comes.
	if m.exact() {
		m.oracle.catchUp()
		m.sweep(m.now(), true)
	} else {
		m.sweep(m.now()-interval, false)
	}
	return nil
}

func compareShutdown(err error, n int) error {
	if n == 0 {
		return err
	}
	if err := matchesOnly(err, context.Canceled, errPatience); err != nil {
		return err
	}
	if !strings.Contains(err.Error(), fmt.Sprintf(" %d ", n)) {
		return fmt.Errorf("%q does not say that %d were given back", err, n)
	}
	return nil
}

// centuries is when deadlines that never come are at the earliest.
var centuries = time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC)

// shownDeadline lets the deadlines that never come be one: they are counted from the list's first reading of the
// clock. So does it with those that have passed: which of these moments is shown says nothing.
func (m *model[K]) shownDeadline(at time.Time) time.Time {
	switch {
	case at.After(centuries):
		return centuries
	case !at.After(kit.FakeStart.Add(m.now())):
		return kit.FakeStart
	}
	return at
}

// shows tells whether a Parked shows an entry as it is.
func (m *model[K]) shows(p *waitlist.Parked[K], e *entry[K]) bool {
	return same(p.Key, e.key) && p.Since.Equal(kit.FakeStart.Add(e.since)) && p.Note == e.first.chosen.note &&
		m.shownDeadline(p.Deadline).Equal(m.shownDeadline(kit.FakeStart.Add(e.deadline.at))) &&
		m.oracle.view(e).differs(p.Tally) == nil
}

// same compares keys. One that is not equal to itself is taken for any other such key.
func same[K comparable](a, b K) bool { return a == b || a != a && b != b }

// compareParked makes sure that n entries are shown, each of them parked and none twice.
func (m *model[K]) compareParked(got []waitlist.Parked[K], n int) error {
	if len(got) != n {
		return fmt.Errorf("yields %d, want %d", len(got), n)
	}
	left := slices.Clone(m.oracle.parked)
	for i := range got {
		p := &got[i]
		at := slices.IndexFunc(left, func(e *entry[K]) bool { return m.shows(p, e) })
		if at < 0 {
			return fmt.Errorf("yields %+v, want one of %v", *p, m.texts(left))
		}
		left = slices.Delete(left, at, at+1)
		m.show(p.Tally)
	}
	return nil
}

// texts tells what is parked, for a message.
func (m *model[K]) texts(entries []*entry[K]) (all []string) {
	for _, e := range entries {
		all = append(all, fmt.Sprintf("{%v since %v until %v, note %v, %+v}",
			e.key, kit.FakeStart.Add(e.since), kit.FakeStart.Add(e.deadline.at), e.first.chosen.note, m.oracle.view(e)))
	}
	return all
}

// compareOldest looks at an Oldest: the first that were parked; among those of one moment the choice is the list's.
func (m *model[K]) compareOldest(o op, got []waitlist.Parked[K]) error {
	parked := m.oracle.parked
	if err := m.compareParked(got, min(len(parked), max(0, o.n-1+o.key))); err != nil {
		return err
	}
	for i, p := range got {
		if want := kit.FakeStart.Add(parked[i].since); !p.Since.Equal(want) {
			return fmt.Errorf("yields %+v as number %d, want one of %v", p, i, want)
		}
	}
	return nil
}

// refused foresees an Add, a Wait or a Join that is refused.
func (m *model[K]) refused(r *waiter[K], refusal ...error) (want numbers, compare comparison[K]) {
	m.books.Refused++
	m.refusals[refusal[0]]++
	return want, func(got result[K]) error {
		if err := matchesOnly(got.err, append(refusal, waitlist.ErrNotParked)...); err != nil {
			return err
		}
		out := &got.out
		if r.kind == opWait && (fmt.Sprint(out.Key) != fmt.Sprint(r.key) || out.End != 0 || out.Err != got.err || out.Value != nil ||
			!out.Since.IsZero() || noView.differs(out.Tally) != nil) {
			return fmt.Errorf("refused with %+v, want only key %v and error %v", *out, r.key, got.err)
		}
		return nil
	}
}

// accepted foresees an Add, a Wait or a Join that is not refused.
func (m *model[K]) accepted(r *waiter[K]) (want numbers, compare comparison[K]) {
	if r.kind != opWait {
		return want, nil
	}
	return want, func(got result[K]) error {
		e := m.ended[r]
		delete(m.ended, r)
		switch {
		case e == nil:
			return fmt.Errorf("returned %+v, but is parked", got.out)
		case got.out.Err != got.err:
			return fmt.Errorf("returned %v, but its outcome has %v", got.err, got.out.Err)
		}
		m.show(got.out.Tally)
		return compareOutcome(r, e, &got.out)
	}
}
