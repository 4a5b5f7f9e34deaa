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

// comparison checks the result of a call.
type comparison[K comparable] func(got result[K]) error

// predict applies an operation to the oracle. If compare is nil, the real call must return want and no error.
func (m *model[K]) predict(o op, r *request[K], f *frame[K]) (want scalars, compare comparison[K]) {
	switch o.kind {
	case opFailAll:
		want.n = m.endAll(failedWith(orNoReason(reasons[o.err])), everyEntry)
	case opSweep:
		want.n = m.oracle.sweep(m.now(), true)
	case opEndSession:
		want.n = m.endSession(m.sessions[o.session].Load(), reasons[o.err])
	case opAll:
		if len(o.nested) > 0 || o.termination != returns {
			return want, anything // the loop body may change shards that All has not reached
		}
		return want, func(got result[K]) error { return m.compareParked(got.parked, len(m.oracle.parked)) }
	case opOldest:
		return want, func(got result[K]) error { return m.compareOldest(o, got.parked) }
	case opTick:
		return want, m.ticked
	case opShutdown:
		m.rejectNew()
		return want, func(got result[K]) error { return compareShutdown(got.err, f.aborted) }
	case opClose:
		m.abortAll()
	case opJump, opRenewSession, opRun:
	default:
		return m.predictSpecific(o, r)
	}
	return want, nil
}

func anything[K comparable](result[K]) error { return nil }

// ticked replays the sweeps that the timer should have made during a tick.
func (m *model[K]) ticked(result[K]) error {
	if m.ticking > 0 || m.setup.clock == sweptByOwner {
		return nil // no timer, or the outer tick will check
	}
	// If the timer missed a deadline, its callback now shows as missing.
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
	if err := matchesOnly(err, context.Canceled, errShutdownCanceled); err != nil {
		return err
	}
	if !strings.Contains(err.Error(), fmt.Sprintf(" %d ", n)) {
		return fmt.Errorf("%q does not say that %d were aborted", err, n)
	}
	return nil
}

// farFuture is a lower bound for deadlines of Forever.
var farFuture = time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC)

// normalizeDeadline maps all deadlines of Forever to one value, and all past ones to another. Their exact values are
// unspecified.
func (m *model[K]) normalizeDeadline(at time.Time) time.Time {
	switch {
	case at.After(farFuture):
		return farFuture
	case !at.After(kit.StartTime.Add(m.now())):
		return kit.StartTime
	}
	return at
}

// snapshotMatches reports whether a snapshot matches an entry.
func (m *model[K]) snapshotMatches(p *waitlist.Parked[K], e *entry[K]) bool {
	return same(p.Key, e.key) && p.Since.Equal(kit.StartTime.Add(e.since)) && p.Note == e.first.opts.note &&
		m.normalizeDeadline(p.Deadline).Equal(m.normalizeDeadline(kit.StartTime.Add(e.deadline.at))) &&
		m.oracle.view(e).differs(p.Tally) == nil
}

// same compares keys. One that is not equal to itself is taken for any other such key.
func same[K comparable](a, b K) bool { return a == b || a != a && b != b }

// compareParked checks that n entries are shown, each of them parked and none twice.
func (m *model[K]) compareParked(got []waitlist.Parked[K], n int) error {
	if len(got) != n {
		return fmt.Errorf("yields %d, want %d", len(got), n)
	}
	left := slices.Clone(m.oracle.parked)
	for i := range got {
		p := &got[i]
		at := slices.IndexFunc(left, func(e *entry[K]) bool { return m.snapshotMatches(p, e) })
		if at < 0 {
			return fmt.Errorf("yields %+v, want one of %v", *p, m.describe(left))
		}
		left = slices.Delete(left, at, at+1)
		m.keepTally(p.Tally)
	}
	return nil
}

// describe formats entries for an error message.
func (m *model[K]) describe(entries []*entry[K]) (all []string) {
	for _, e := range entries {
		all = append(all, fmt.Sprintf("{%v since %v until %v, note %v, %+v}",
			e.key, kit.StartTime.Add(e.since), kit.StartTime.Add(e.deadline.at), e.first.opts.note, m.oracle.view(e)))
	}
	return all
}

// compareOldest checks the result of Oldest. Entries of the same age may come in any order.
func (m *model[K]) compareOldest(o op, got []waitlist.Parked[K]) error {
	parked := m.oracle.parked
	if err := m.compareParked(got, min(len(parked), max(0, o.n-1+o.key))); err != nil {
		return err
	}
	for i, p := range got {
		if want := kit.StartTime.Add(parked[i].since); !p.Since.Equal(want) {
			return fmt.Errorf("yields %+v as number %d, want one of %v", p, i, want)
		}
	}
	return nil
}

// expectRejected predicts a rejected request.
func (m *model[K]) expectRejected(r *request[K], rejection ...error) (want scalars, compare comparison[K]) {
	m.counters.Refused++
	m.rejections[rejection[0]]++
	return want, func(got result[K]) error {
		if err := matchesOnly(got.err, append(rejection, waitlist.ErrNotParked)...); err != nil {
			return err
		}
		out := &got.out
		if got.ok || r.kind == opWait && (fmt.Sprint(out.Key) != fmt.Sprint(r.key) || out.End != 0 || out.Err != got.err || out.Value != nil ||
			!out.Since.IsZero() || noView.differs(out.Tally) != nil) {
			return fmt.Errorf("rejected with %+v, want only key %v and error %v", *out, r.key, got.err)
		}
		return nil
	}
}

// expectAdmitted predicts an admitted request.
func (m *model[K]) expectAdmitted(r *request[K]) (want scalars, compare comparison[K]) {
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
		m.keepTally(got.out.Tally)
		return compareOutcome(r, e, &got.out)
	}
}
