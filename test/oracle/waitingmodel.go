package oracle

import (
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

// predicate is a FailFunc under way: about which entries it has to ask yet, and which it has to end.
type predicate struct {
	asking, matching []*entry[any]
	ended            int
}

func newWaitingModel(p plan) *waitingModel {
	m := &waitingModel{predicates: map[*frame[any]]*predicate{}}
	m.setup = p.setup
	m.witness, m.refusals = m, map[error]int{}
	list := waitingList(&m.world)
	m.oracle = newOracle(p.setup, m.world.clockTime, m.viewOfOwn)
	m.foresee = m.foreseeOwn
	m.skips = m.expiresUnseen
	m.compareMore = func() error { return m.comparePeers(list.Peers()) }
	return m
}

// expiresUnseen reports whether an operation has Retain on a list with a SweepInterval. The model learns of such a list's
// sweeps from callbacks, and what Retain keeps expires without one.
func (m *waitingModel) expiresUnseen(o op) bool {
	return m.setup.clock == sweptAtIntervals && slices.ContainsFunc(o.with, func(o op) bool { return o.kind == withRetain })
}

func (m *waitingModel) foreseeOwn(o op, r *waiter[any]) (want numbers, compare comparison[any]) {
	f, key := m.frame(), keys[o.key]
	switch o.kind {
	case opAckBatch:
		f.unhashable = slices.Contains(batch(o), len(keys)-1)
	case opPeerDown, opPeerUp, opFailFunc:
	case opAdd, opWait, opJoin:
		r.key = key
		return m.foreseeWaiter(r, f)
	default:
		f.unhashable = !hashes(o.key)
	}
	switch {
	case f.unhashable: // nothing changes
		return want, nil
	case o.kind == opFailFunc:
		return m.foreseeFailFunc(f)
	case o.kind == opGet:
		return m.foreseeGet(m.find(key))
	case o.kind == opSetRule:
		return m.foreseeSetRule(o, m.find(key))
	}
	return m.foreseeAnswer(o, key), nil
}

// foreseeAnswer foresees what peers say, and what the owner of a request does with it.
func (m *waitingModel) foreseeAnswer(o op, key any) (want numbers) {
	peer, e := peers[o.peer], m.find(key)
	want.ok = e != nil && (o.kind == opExtend || o.kind == opComplete || o.kind == opFail)
	switch o.kind {
	case opAck:
		want.ack = m.answer(key, peer, nil, nil, 0)
	case opAckWith:
		want.ack = m.answer(key, peer, payload(o), nil, 0)
	case opNack:
		want.ack = m.answer(key, peer, nil, orNone(reasons[o.err]), classes[o.n])
	case opAckBatch:
		want.n = m.answerMany(keysOf(batch(o)), peer)
	case opPeerDown:
		want.n = m.peerDown(peer, reasons[o.err])
	case opPeerUp:
		m.peerUp(peer)
	case opHas:
		want.ok = e != nil || m.outcomeAt(key) != nil
	}
	if e == nil {
		return want
	}
	switch o.kind {
	case opExtend:
		m.extend(e, timeouts[o.time])
	case opComplete:
		m.end(e, ways{end: waitlist.EndCompleted, value: payload(o)})
	case opFail:
		m.end(e, failed(orNone(reasons[o.err])))
	}
	return want
}

func (m *waitingModel) foreseeGet(e *entry[any]) (want numbers, compare comparison[any]) {
	if e == nil {
		return want, nil
	}
	return want, func(got result[any]) error {
		if !got.ok || !m.shows(&got.parked[0], e) {
			return fmt.Errorf("returned %v and %+v, want %v", got.ok, got.parked, m.texts([]*entry[any]{e}))
		}
		m.show(got.parked[0].Tally)
		return nil
	}
}

// foreseeSetRule foresees a SetQuorum of a parked entry.
func (m *waitingModel) foreseeSetRule(o op, e *entry[any]) (want numbers, compare comparison[any]) {
	rule := rulings[o.rule]
	if e != nil && !rule.invalid {
		m.setRule(e, rule)
	}
	want.ok = e != nil
	if !rule.invalid {
		return want, nil
	}
	return want, func(got result[any]) error {
		if got.numbers != want {
			return fmt.Errorf("returned %+v, want %+v", got.numbers, want)
		}
		return matchesOnly(got.err, waitlist.ErrInvalidQuorum)
	}
}

func (m *waitingModel) foreseeFailFunc(f *frame[any]) (want numbers, compare comparison[any]) {
	asks := &predicate{asking: slices.Clone(m.oracle.parked)}
	m.predicates[f] = asks
	return want, func(got result[any]) error {
		if len(asks.asking) > 0 || got.n != asks.ended {
			return fmt.Errorf("returned %d, want %d; not asked about: %d", got.n, asks.ended, len(asks.asking))
		}
		return nil
	}
}

// foreseeWaiter foresees an Add, a Wait or a Join.
func (m *waitingModel) foreseeWaiter(r *waiter[any], f *frame[any]) (want numbers, compare comparison[any]) {
	refusal, early := m.refuses(r)
	if f.unhashable = !hashes(r.op.key) && !early; f.unhashable {
		return want, nil // and nothing changes
	}
	if refusal != nil {
		return m.refused(r, refusal...)
	}
	if e := m.find(r.key); e != nil {
		m.books.Joined++
		if len(e.waiters) == 0 {
			m.seen[seenRejoin]++
		}
		m.join(e, r)
	} else if e := m.outcomeAt(r.key); e != nil {
		m.retry(e, r)
	} else {
		for _, p := range m.park(r, rulings[r.rule]).rule.peers {
			m.countRequest(r.key, p)
		}
	}
	return m.accepted(r)
}

// refuses tells why an Add, a Wait or a Join is refused, and whether for a reason that needs no look at the key.
func (m *waitingModel) refuses(r *waiter[any]) (refusal []error, early bool) {
	switch {
	case r.kind == opWait && r.n == 2:
		return []error{context.Canceled, errGivenUp}, true
	case r.kind != opWait && r.err > 0:
		return []error{waitlist.ErrNilCallback}, true
	case r.kind != opJoin && rulings[r.rule].invalid:
		return []error{waitlist.ErrInvalidQuorum}, true
	case invalidOption(r, false):
		return []error{waitlist.ErrInvalidOption}, true
	case m.refusal(r) != nil:
		return m.refusal(r), false
	case r.kind == opJoin && hashes(r.op.key):
		return m.refusesJoin(r), false
	case r.kind == opJoin:
		return nil, false
	case m.timeoutOf(r) <= 0:
		return []error{waitlist.ErrTimeout}, false
	case r.chosen.orJoin && hashes(r.op.key) && (m.find(r.key) != nil || m.outcomeAt(r.key) != nil):
		return m.refusesJoin(r), false
	case m.verdict(&entry[any]{rule: rulings[r.rule]}) != waitlist.Undecided:
		return []error{waitlist.ErrUnreachable}, false
	case hashes(r.op.key) && (m.find(r.key) != nil || m.settlingAt(r.key) != nil || m.outcomeAt(r.key) != nil):
		return []error{waitlist.ErrDuplicateKey}, false
	case m.full():
		return []error{waitlist.ErrFull}, false
	}
	return nil, false
}

func (m *waitingModel) refusesJoin(r *waiter[any]) []error {
	switch {
	case m.outcomeAt(r.key) != nil:
	case m.settlingAt(r.key) != nil:
		return []error{waitlist.ErrDuplicateKey}
	case m.find(r.key) == nil:
		return []error{waitlist.ErrUnknownKey}
	case m.full() && len(m.find(r.key).waiters) > 0:
		return []error{waitlist.ErrFull}
	}
	return nil
}

func (m *waitingModel) asked(o op, key any) {
	m.nothingTold()
	asks := m.predicates[m.frame()]
	i := slices.IndexFunc(asks.asking, func(e *entry[any]) bool { return same(e.key, key) })
	if i < 0 {
		m.failf("asked about %v, which was not parked at the call, or was asked about before", key)
		return
	}
	if e := asks.asking[i]; matches(o, key) {
		asks.matching = append(asks.matching, e)
	}
	asks.asking = slices.Delete(asks.asking, i, i+1)
	if len(asks.asking) > 0 {
		return
	}
	for _, e := range asks.matching {
		asks.ended += m.endIfParked(e, failed(orNone(reasons[o.err])))
	}
}

// endIfParked ends an entry if it is still parked.
func (o *oracle[K]) endIfParked(e *entry[K], how ways) int {
	if e.over {
		return 0
	}
	return o.end(e, how)
}
