package oracle

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// waitingModel is the model of a WaitingList.
type waitingModel struct {
	model[any]
	predicates map[*frame[any]]*predicate
}

// predicate is a FailFunc in flight: the entries that it has yet to visit, and those that it must end.
type predicate struct {
	unvisited, matching []*entry[any]
	ended               int
}

func newWaitingModel(p plan) *waitingModel {
	m := &waitingModel{predicates: map[*frame[any]]*predicate{}}
	m.setup = p.setup
	m.observer, m.rejections = m, map[error]int{}
	list := waitingList(&m.driver)
	m.oracle = newOracle(p.setup, m.driver.clockTime, m.entryView)
	m.predictSpecific = m.predictOp
	m.skips = m.expiresUnseen
	m.compareSpecific = func() error { return m.comparePeers(list.Peers()) }
	return m
}

// expiresUnseen reports whether an operation has Retain on a list with a SweepInterval. The model learns of such a list's
// sweeps from callbacks, and what Retain keeps expires without one.
func (m *waitingModel) expiresUnseen(o op) bool {
	return m.setup.clock == sweptAtIntervals && slices.ContainsFunc(o.options, func(o op) bool { return o.kind == withRetain })
}

func (m *waitingModel) predictOp(o op, r *request[any]) (want scalars, compare comparison[any]) {
	f, key := m.frame(), keys[o.key]
	switch o.kind {
	case opAckBatch:
		f.unhashable = slices.Contains(batch(o), len(keys)-1)
	case opPeerDown, opPeerUp, opFailFunc:
	case opOutstanding:
		return want, m.predictOutstanding(peers[o.peer])
	case opAdd, opWait, opJoin:
		r.key = key
		return m.predictRequest(r, f)
	default:
		f.unhashable = !hashes(o.key)
	}
	switch {
	case f.unhashable: // nothing changes
		return want, nil
	case o.kind == opFailFunc:
		return m.predictFailFunc(f)
	case o.kind == opGet:
		return m.predictGet(m.find(key))
	case o.kind == opSetEntryQuorum:
		return m.predictSetQuorum(o, m.find(key))
	}
	return m.predictScalars(o, key), nil
}

// predictScalars predicts the operations that return no error.
func (m *waitingModel) predictScalars(o op, key any) (want scalars) {
	peer, e := peers[o.peer], m.find(key)
	want.ok = e != nil && (o.kind == opExtend || o.kind == opComplete || o.kind == opFail)
	switch o.kind {
	case opAck:
		want.ack = m.respond(key, peer, nil, nil, 0)
	case opAckWith:
		want.ack = m.respond(key, peer, payload(o), nil, 0)
	case opNack:
		want.ack = m.respond(key, peer, nil, orNoReason(reasons[o.err]), classes[o.n])
	case opAckBatch:
		want.n = m.ackBatch(keysOf(batch(o)), peer)
	case opPeerDown:
		want.n = m.peerDown(peer, reasons[o.err])
	case opPeerUp:
		m.peerUp(peer)
	case opHas:
		want.ok = e != nil || m.outcomeAt(key) != nil && !m.closed
	}
	if e == nil {
		return want
	}
	switch o.kind {
	case opExtend:
		m.extend(e, timeouts[o.time])
	case opComplete:
		m.end(e, endReason{end: waitlist.EndCompleted, value: payload(o)})
	case opFail:
		how := failedWith(orNoReason(reasons[o.err]))
		how.chosen = true
		m.end(e, how)
	}
	return want
}

func (m *waitingModel) predictGet(e *entry[any]) (want scalars, compare comparison[any]) {
	if e == nil {
		return want, nil
	}
	return want, func(got result[any]) error {
		if !got.ok || !m.snapshotMatches(&got.parked[0], e) {
			return fmt.Errorf("returned %v and %+v, want %v", got.ok, got.parked, m.describe([]*entry[any]{e}))
		}
		m.keepTally(got.parked[0].Tally)
		return nil
	}
}

func (m *waitingModel) predictOutstanding(peer waitlist.PeerID) comparison[any] {
	entries := slices.Concat(m.oracle.parked, m.settling)
	slices.SortFunc(entries, func(a, b *entry[any]) int { return cmp.Compare(a.number, b.number) })
	var want []owed[any]
	for _, e := range entries {
		if message := e.first.opts.message; message != nil && e.quorum.has(peer) && !e.hasAcked(peer) && !e.hasNacked(peer) {
			want = append(want, owed[any]{e.key, message})
			m.seen[seenOwed]++
		}
	}
	return func(got result[any]) error {
		if !slices.EqualFunc(got.owed, want, func(a, b owed[any]) bool { return same(a.key, b.key) && a.message == b.message }) {
			return fmt.Errorf("yields %v, want %v", got.owed, want)
		}
		return nil
	}
}

// predictSetQuorum predicts a SetQuorum of a parked entry.
func (m *waitingModel) predictSetQuorum(o op, e *entry[any]) (want scalars, compare comparison[any]) {
	quorum := quorums[o.quorum]
	if e != nil && !quorum.invalid {
		m.setEntryQuorum(e, quorum)
	}
	want.ok = e != nil
	if !quorum.invalid {
		return want, nil
	}
	return want, func(got result[any]) error {
		if got.scalars != want {
			return fmt.Errorf("returned %+v, want %+v", got.scalars, want)
		}
		return matchesOnly(got.err, waitlist.ErrInvalidQuorum)
	}
}

func (m *waitingModel) predictFailFunc(f *frame[any]) (want scalars, compare comparison[any]) {
	scan := &predicate{unvisited: slices.Clone(m.oracle.parked)}
	m.predicates[f] = scan
	return want, func(got result[any]) error {
		if len(scan.unvisited) > 0 || got.n != scan.ended {
			return fmt.Errorf("returned %d, want %d; not asked about: %d", got.n, scan.ended, len(scan.unvisited))
		}
		return nil
	}
}

// predictRequest predicts an Add, a Wait or a Join.
func (m *waitingModel) predictRequest(r *request[any], f *frame[any]) (want scalars, compare comparison[any]) {
	rejection, early := m.rejection(r)
	if f.unhashable = !hashes(r.op.key) && !early; f.unhashable {
		return want, nil // and nothing changes
	}
	if rejection != nil {
		return m.expectRejected(r, rejection...)
	}
	if e := m.find(r.key); e != nil {
		m.counters.Joined++
		if len(e.requests) == 0 {
			m.seen[seenRejoin]++
		}
		m.join(e, r)
	} else if e := m.outcomeAt(r.key); e != nil {
		m.retry(e, r)
	} else {
		for _, p := range m.park(r, quorums[r.quorum]).quorum.peers {
			m.countRequest(r.key, p)
		}
		if r.kind == opAdd && r.opts.orJoin {
			return scalars{ok: true}, nil
		}
	}
	return m.expectAdmitted(r)
}

// rejection returns the errors that a request's rejection must match, or nil. early means before the key is hashed.
func (m *waitingModel) rejection(r *request[any]) (rejection []error, early bool) {
	switch {
	case r.kind == opWait && r.n == waitAlreadyCanceled:
		return []error{context.Canceled, errWaitCanceled}, true
	case r.kind != opWait && r.err > 0:
		return []error{waitlist.ErrNilCallback}, true
	case r.kind != opJoin && quorums[r.quorum].invalid:
		return []error{waitlist.ErrInvalidQuorum}, true
	case invalidOption(r, false):
		return []error{waitlist.ErrInvalidOption}, true
	case m.commonRejection(r) != nil:
		return m.commonRejection(r), false
	case r.kind == opJoin && hashes(r.op.key):
		return m.joinRejection(r), false
	case r.kind == opJoin:
		return nil, false
	case m.timeoutOf(r) <= 0:
		return []error{waitlist.ErrTimeout}, false
	case r.opts.orJoin && hashes(r.op.key) && (m.find(r.key) != nil || m.outcomeAt(r.key) != nil):
		return m.joinRejection(r), false
	case m.verdict(&entry[any]{quorum: quorums[r.quorum]}) != waitlist.Undecided:
		return []error{waitlist.ErrUnreachable}, false
	case hashes(r.op.key) && (m.find(r.key) != nil || m.settlingAt(r.key) != nil || m.outcomeAt(r.key) != nil):
		return []error{waitlist.ErrDuplicateKey}, false
	case m.full():
		return []error{waitlist.ErrFull}, false
	}
	return nil, false
}

func (m *waitingModel) joinRejection(r *request[any]) []error {
	switch {
	case m.outcomeAt(r.key) != nil:
	case m.settlingAt(r.key) != nil:
		return []error{waitlist.ErrDuplicateKey}
	case m.find(r.key) == nil:
		return []error{waitlist.ErrUnknownKey}
	case m.full() && len(m.find(r.key).requests) > 0:
		return []error{waitlist.ErrFull}
	}
	return nil
}

func (m *waitingModel) predicateCalled(o op, key any) {
	m.flushOnEnd()
	scan := m.predicates[m.frame()]
	i := slices.IndexFunc(scan.unvisited, func(e *entry[any]) bool { return same(e.key, key) })
	if i < 0 {
		m.failf("asked about %v, which was not parked at the call, or was asked about before", key)
		return
	}
	if e := scan.unvisited[i]; matches(o, key) {
		scan.matching = append(scan.matching, e)
	}
	scan.unvisited = slices.Delete(scan.unvisited, i, i+1)
	if len(scan.unvisited) > 0 {
		return
	}
	for _, e := range scan.matching {
		scan.ended += m.endIfParked(e, failedWith(orNoReason(reasons[o.err])))
	}
}

// endIfParked ends an entry if it is still parked.
func (o *oracle[K]) endIfParked(e *entry[K], how endReason) int {
	if e.ended {
		return 0
	}
	return o.end(e, how)
}
