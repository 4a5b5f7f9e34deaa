package oracle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
)

// watermarkModel is the model of a WatermarkList.
type watermarkModel[I waitlist.Integer] struct {
	model[I]
	marksOracle[I]
	marks *waitlist.WatermarkList[I]
	more  int          // completions that were claimed by calls inside others
	line  []*waiter[I] // completions in the order in which they have to be called
}

func newWatermarkModel[I waitlist.Integer](p plan, start I) *watermarkModel[I] {
	m := &watermarkModel[I]{marksOracle: marksOracle[I]{mark: start, match: map[waitlist.PeerID]I{}}}
	m.setup = p.setup
	m.witness, m.refusals = m, map[error]int{}
	m.marks = watermarkList(&m.world, start)
	m.oracle = newOracle(p.setup, m.world.clockTime, m.viewOfAll)
	m.foresee = m.foreseeOwn
	m.skips = m.hands
	m.compareMore = m.compareMarks
	return m
}

// hands tells whether an operation could leave so many completions that the list starts a goroutine for the rest. The
// model skips such operations, because it cannot wait for that goroutine.
func (m *watermarkModel[I]) hands(o op) bool {
	if len(m.frames) == 0 {
		m.more = 0
		return false
	}
	if o.kind == opAdvance || o.kind == opAck || o.kind == opSetQuorum {
		m.more += m.waiters()
	}
	return m.more > 250
}

func (m *watermarkModel[I]) viewOfAll(e *entry[I]) view {
	if m.rule == nil {
		return view{rule: waitlist.Quorum{}.String()}
	}
	v := view{rule: m.rule.text}
	v.conclude(e.how)
	for _, p := range m.rule.peers {
		if match, ok := m.match[p]; ok && match >= e.key {
			v.acked = append(v.acked, p)
		} else {
			v.missing = append(v.missing, p)
		}
	}
	return v
}

// raise moves the mark, and claims what it reaches in order of index and registration.
func (m *watermarkModel[I]) raise(to I, by *waitlist.PeerID) (n int) {
	if to <= m.mark {
		return 0
	}
	m.mark = to
	for _, e := range m.reachedOf(m.oracle.parked) {
		r := e.waiters[0]
		n += m.end(e, ways{end: waitlist.EndReached, by: by})
		if r.kind == opAdd {
			m.line = append(m.line, r)
		}
	}
	return n
}

func (m *watermarkModel[I]) foreseeOwn(o op, r *waiter[I]) (want numbers, compare comparison[I]) {
	at := indexOf(o, m.mark)
	switch o.kind {
	case opAdd, opWait:
		return m.foreseeAdd(r, at)
	case opAdvance:
		want.n = m.raise(at, nil)
	case opAck:
		want.ack = m.foreseeAck(at, peers[o.peer])
	case opSetQuorum:
		held := heldBy(o, m.mark)
		if behind, refusal := m.refusesQuorum(rulings[o.rule], held); refusal != nil {
			return want, func(got result[I]) error { return errors.Join(refusedWith(got, refusal), names(got.err, behind)) }
		}
		m.setQuorum(rulings[o.rule], held)
		want.n = m.raise(m.committed(), nil)
	case opAppended:
		m.appended(at)
	case opBeginTerm:
		m.beginTerm(at)
	case opTruncate:
		if at <= m.mark {
			return want, func(got result[I]) error { return refusedWith(got, waitlist.ErrBelowWatermark) }
		}
		how := ways{end: waitlist.EndTruncated, match: []error{waitlist.ErrTruncated, orNone(reasons[o.err])}}
		want.n = m.endAll(how, func(e *entry[I]) bool { return e.key >= at })
		m.truncated(at)
	}
	return want, nil
}

func refusedWith[I waitlist.Integer](got result[I], refusal error) error {
	if got.n != 0 {
		return fmt.Errorf("refused, but ended %d", got.n)
	}
	return matchesOnly(got.err, refusal)
}

// names tells whether an error names one of the peers.
func names(err error, peers []waitlist.PeerID) error {
	named := func(p waitlist.PeerID) bool { return strings.Contains(err.Error(), fmt.Sprintf("peer %d ", p)) }
	if len(peers) > 0 && !slices.ContainsFunc(peers, named) {
		return fmt.Errorf("%w names none of %v", err, peers)
	}
	return nil
}

func (m *watermarkModel[I]) foreseeAck(at I, peer waitlist.PeerID) waitlist.AckResult {
	result := m.acked(at, peer)
	switch result {
	case waitlist.AckNotMember:
		m.books.AcksNotMember++
	case waitlist.AckBeyond:
		m.books.AcksBeyond++
	case waitlist.AckDuplicate:
		m.books.AcksDuplicate++
	default:
		before := m.mark
		if m.raise(m.committed(), &peer); m.mark > before {
			return waitlist.AckDecided
		}
	}
	return result
}

func (m *watermarkModel[I]) foreseeAdd(r *waiter[I], at I) (want numbers, compare comparison[I]) {
	r.key = at
	switch {
	case r.kind == opWait && r.n == 2:
		return m.refused(r, context.Canceled, errGivenUp)
	case r.kind == opAdd && r.err > 0:
		return m.refused(r, waitlist.ErrNilCallback)
	case invalidOption(r, true):
		return m.refused(r, waitlist.ErrInvalidOption)
	case m.refusal(r) != nil:
		return m.refused(r, m.refusal(r)...)
	case at <= m.mark:
		m.books.Added++
		r.since = m.now()
		r.of = &entry[I]{key: at, over: true, first: r, how: ways{end: waitlist.EndReached}}
		m.finish(r, r.of.how)
	case m.timeoutOf(r) <= 0:
		return m.refused(r, waitlist.ErrTimeout)
	case m.full():
		return m.refused(r, waitlist.ErrFull)
	default:
		m.park(r, nil)
	}
	return m.accepted(r)
}

func (m *watermarkModel[I]) asked(op, I) {}

// called makes sure of the order of completions.
func (m *watermarkModel[I]) called(r *waiter[I], out waitlist.Outcome[I]) {
	if i := slices.Index(m.line, r); i > 0 {
		m.failf("index %v completes before %v", r.key, m.line[0].key)
	} else if i == 0 {
		m.line = m.line[1:]
	}
	m.model.called(r, out)
}

// compareMarks compares the watermark and what the peers hold.
func (m *watermarkModel[I]) compareMarks() error {
	if mark := m.marks.Watermark(); mark != m.mark {
		return fmt.Errorf("the watermark is %v, want %v", mark, m.mark)
	}
	if q := m.marks.Quorum(); m.rule == nil && q.String() != noView.rule || m.rule != nil && q.String() != m.rule.text {
		return fmt.Errorf("the quorum is %v, want %+v", q, m.rule)
	}
	for _, p := range peers {
		want, ok := m.match[p]
		if match, known := m.marks.Match(p); match != want || known != ok {
			return fmt.Errorf("peer %d holds %v (%v), want %v (%v)", p, match, known, want, ok)
		}
	}
	return nil
}
