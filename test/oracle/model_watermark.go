package oracle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

// watermarkModel is the model of a WatermarkList.
type watermarkModel[I waitlist.Integer] struct {
	model[I]
	watermarkOracle[I]
	real              *waitlist.WatermarkList[I]
	realFeeds         *feedDriver[I]
	positions         map[seam.Feed[I]]seam.Position[I] // at the last comparison
	nestedCompletions int                               // completions that were claimed by calls inside others
	callbackOrder     []*request[I]                     // completions in the order in which they have to be called
}

func newWatermarkModel[I waitlist.Integer](p plan, start I) *watermarkModel[I] {
	m := &watermarkModel[I]{watermarkOracle: watermarkOracle[I]{watermark: start, match: map[waitlist.PeerID]I{}}}
	m.feeds, m.positions = map[waitlist.PeerID]*feedOracle[I]{}, map[seam.Feed[I]]seam.Position[I]{}
	m.setup = p.setup
	m.observer, m.rejections = m, map[error]int{}
	m.real, m.realFeeds = watermarkList(&m.driver, start)
	m.oracle = newOracle(p.setup, m.driver.clockTime, m.watermarkView)
	m.predictSpecific = m.predictOp
	m.skips = m.mayStartGoroutine
	m.compareSpecific = m.compareWatermark
	return m
}

// mayStartGoroutine reports whether an operation could queue so many completions that the list starts a goroutine for them. The
// model skips such operations, because it cannot wait for that goroutine.
func (m *watermarkModel[I]) mayStartGoroutine(o op) bool {
	if len(m.frames) == 0 {
		m.nestedCompletions = 0
		return false
	}
	if o.kind == opAdvance || o.kind == opAck || o.kind == opReport || o.kind == opSetQuorum {
		m.nestedCompletions += m.numRequests()
	}
	return m.nestedCompletions > 250
}

func (m *watermarkModel[I]) watermarkView(e *entry[I]) tallyView {
	if m.quorum == nil {
		return tallyView{quorum: waitlist.Quorum{}.String()}
	}
	v := tallyView{quorum: m.quorum.text}
	v.conclude(e.how)
	for _, p := range m.quorum.peers {
		if match, ok := m.match[p]; ok && match >= e.key {
			v.acked = append(v.acked, p)
		} else {
			v.missing = append(v.missing, p)
		}
	}
	return v
}

// raise moves the watermark, and claims what it reaches in order of index and registration.
func (m *watermarkModel[I]) raise(to I, by *waitlist.PeerID) (n int) {
	if to <= m.watermark {
		return 0
	}
	m.watermark = to
	for _, e := range m.reachedOf(m.oracle.parked) {
		r := e.requests[0]
		n += m.end(e, endReason{end: waitlist.EndReached, decider: by})
		if r.kind == opAdd {
			m.callbackOrder = append(m.callbackOrder, r)
		}
	}
	return n
}

func (m *watermarkModel[I]) predictOp(o op, r *request[I]) (want scalars, compare comparison[I]) {
	at := indexOf(o, m.watermark)
	switch o.kind {
	case opAdd, opWait:
		return m.predictAdd(r, at)
	case opAdvance:
		want.n = m.raise(at, nil)
	case opAck:
		want.ack = m.predictAck(at, peers[o.peer])
	case opSetQuorum:
		held := matchOf(o, m.watermark)
		if behind, rejection := m.quorumRejection(quorums[o.quorum], held); rejection != nil {
			return want, func(got result[I]) error {
				return errors.Join(rejectedWith(got, rejection), namesPeer(got.err, behind))
			}
		}
		reported := m.setQuorum(quorums[o.quorum], held)
		if reported && m.committed() > m.watermark {
			m.seen[seenJoinCommits]++
		}
		want.n = m.raise(m.committed(), nil)
	case opAppended:
		m.appended(at)
	case opBeginTerm:
		m.beginTerm(at)
	case opTruncate:
		if at <= m.watermark {
			return want, func(got result[I]) error { return rejectedWith(got, waitlist.ErrBelowWatermark) }
		}
		how := endReason{end: waitlist.EndTruncated, match: []error{waitlist.ErrTruncated, orNoReason(reasons[o.err])}}
		want.n = m.endAll(how, func(e *entry[I]) bool { return e.key >= at })
		m.truncated(at)
	case opReport:
		want.ok = m.predictReport(at, peers[o.peer])
	case opWithdraw:
		if m.withdraw(peers[o.peer], at) {
			m.seen[seenWithdrawal]++
		}
	case opCloseFeed:
		if f := m.feeds[peers[o.peer]]; f != nil && !f.cut && o.n == 1 {
			m.counters.AcksBeyond++
		}
		delete(m.feeds, peers[o.peer])
	case opReplaceFeed:
		if o.n == 0 && m.replaceFeed(peers[o.peer]) {
			m.seen[seenReportReplaced]++
		}
	}
	return want, nil
}

func rejectedWith[I waitlist.Integer](got result[I], rejection error) error {
	if got.n != 0 {
		return fmt.Errorf("rejected, but ended %d", got.n)
	}
	return matchesOnly(got.err, rejection)
}

// namesPeer checks that an error names one of the peers.
func namesPeer(err error, peers []waitlist.PeerID) error {
	named := func(p waitlist.PeerID) bool {
		return strings.Contains(err.Error(), fmt.Sprintf("peer %d ", p)) || strings.Contains(err.Error(), peerName(p))
	}
	if len(peers) > 0 && !slices.ContainsFunc(peers, named) {
		return fmt.Errorf("%w names none of %v", err, peers)
	}
	return nil
}

func (m *watermarkModel[I]) predictAck(at I, peer waitlist.PeerID) waitlist.AckResult {
	result := m.acked(at, peer)
	switch result {
	case waitlist.AckNotMember:
		m.counters.AcksNotMember++
	case waitlist.AckBeyond:
		m.counters.AcksBeyond++
	case waitlist.AckDuplicate:
		m.counters.AcksDuplicate++
	default:
		before := m.watermark
		if m.raise(m.committed(), &peer); m.watermark > before {
			return waitlist.AckDecided
		}
	}
	return result
}

func (m *watermarkModel[I]) predictAdd(r *request[I], at I) (want scalars, compare comparison[I]) {
	r.key = at
	switch {
	case r.kind == opWait && r.n == waitAlreadyCanceled:
		return m.expectRejected(r, context.Canceled, errWaitCanceled)
	case r.kind == opAdd && r.err > 0:
		return m.expectRejected(r, waitlist.ErrNilCallback)
	case invalidOption(r, true):
		return m.expectRejected(r, waitlist.ErrInvalidOption)
	case m.commonRejection(r) != nil:
		return m.expectRejected(r, m.commonRejection(r)...)
	case at <= m.watermark:
		m.counters.Added++
		r.since = m.now()
		r.entry = &entry[I]{key: at, ended: true, first: r, how: endReason{end: waitlist.EndReached}}
		m.finish(r, r.entry.how)
	case m.timeoutOf(r) <= 0:
		return m.expectRejected(r, waitlist.ErrTimeout)
	case m.full():
		return m.expectRejected(r, waitlist.ErrFull)
	default:
		m.park(r, nil)
	}
	return m.expectAdmitted(r)
}

func (m *watermarkModel[I]) predicateCalled(op, I) {}

// callbackBegins also checks the order of completions and of failures.
func (m *watermarkModel[I]) callbackBegins(r *request[I], out waitlist.Outcome[I]) {
	if i := slices.Index(m.callbackOrder, r); i > 0 {
		m.failf("index %v completes before %v", r.key, m.callbackOrder[0].key)
	} else if i == 0 {
		m.callbackOrder = m.callbackOrder[1:]
	}
	m.model.callbackBegins(r, out)
	if r.entry != nil { // otherwise r was rejected, and the model has reported its callback
		m.fail(checkFailureOrder(r.entry))
	}
}

// checkFailureOrder checks that one call of FailAll, Truncate, Close or Shutdown runs its callbacks
// by index, and then by arrival. The callback of e has just begun.
func checkFailureOrder[I waitlist.Integer](e *entry[I]) error {
	if e.how.end == waitlist.EndTimedOut { // a sweep keeps no order
		return nil
	}
	for _, other := range e.endedWith {
		isEarlier := other.key < e.key || other.key == e.key && other.number < e.number
		if isEarlier && len(other.callbackOrder) > 0 {
			return fmt.Errorf("index %v fails before an earlier request at index %v", e.key, other.key)
		}
	}
	return nil
}

// compareWatermark compares the watermark, what the peers hold, and their feeds.
func (m *watermarkModel[I]) compareWatermark() error {
	if watermark := m.real.Watermark(); watermark != m.watermark {
		return fmt.Errorf("the watermark is %v, want %v", watermark, m.watermark)
	}
	if q := m.real.Quorum(); m.quorum == nil && q.String() != noView.quorum || m.quorum != nil && q.String() != m.quorum.text {
		return fmt.Errorf("the quorum is %v, want %+v", q, m.quorum)
	}
	for _, p := range peers {
		want, ok := m.match[p]
		if !m.isMember(p) {
			want, ok = m.stored(p)
		}
		if match, known := m.real.Match(p); match != want || known != ok {
			return fmt.Errorf("peer %d holds %v (%v), want %v (%v)", p, match, known, want, ok)
		}
	}
	return m.compareFeeds()
}
