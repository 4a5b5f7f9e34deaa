package oracle

import (
	"context"
	"math"

	"github.com/waitlist-go/waitlist"
)

// keys are what the operations on a WaitingList use: plain ones, and kinds of keys that are known for trouble.
var keys, plainKeys = func() ([]any, int) {
	var all []any
	for i := range 70 {
		all = append(all, i)
	}
	type pair struct {
		a any
		b string
	}
	return append(all, "a", "b", pair{1, "x"}, math.NaN(), 0.0, math.Copysign(0, -1), [0]int{}, nil, unhashable), len(all)
}()

var unhashable = any([]int{1})

// hashes reports whether the key of an operation can be hashed.
func hashes(key int) bool { return key != len(keys)-1 }

// number is the place of a key in keys.
var number = func() map[any]int {
	m := map[any]int{}
	for i, key := range keys[:plainKeys] {
		m[key] = i
	}
	return m
}()

// matches is the predicate of an operation.
func matches(o op, key any) bool { return number[key]%3 != o.n }

// batch returns the numbers of the keys that an AckBatch names, with repeats. The op's quorum is the stride. If it has a
// session, the key that cannot be hashed is left out.
func batch(o op) (numbers []int) {
	for i := range o.n {
		numbers = append(numbers, (o.key+i*(1+o.quorum))%min(1+o.n, len(keys)-o.session))
	}
	return numbers
}

func keysOf(numbers []int) (all []any) {
	for _, i := range numbers {
		all = append(all, keys[i])
	}
	return all
}

// payload is what an AckWith or a Complete carries: sometimes nothing.
func payload(o op) any {
	if o.n == 0 {
		return nil
	}
	return o.n
}

// waitingList makes the list of a driver.
func waitingList(d *driver[any]) *waitlist.WaitingList[any] {
	l := waitlist.New[any](d.options())
	d.list = l
	d.performSpecific = func(o op, r *request[any]) (res result[any]) {
		key, peer, q := keys[o.key], peers[o.peer], quorums[o.quorum].real
		switch o.kind {
		case opAdd:
			if r.opts.orJoin {
				res.ok, res.err = l.AddOrJoin(key, q, d.callback(r), d.addOptions(r)...)
			} else {
				res.err = l.Add(key, q, d.callback(r), d.addOptions(r)...)
			}
		case opOutstanding:
			for key, message := range l.Outstanding(peer) {
				res.owed = append(res.owed, owed[any]{key, message})
			}
		case opWait:
			return d.performWait(r, func(ctx context.Context, send func() error) (waitlist.Outcome[any], error) {
				return l.Wait(ctx, key, q, send, d.addOptions(r)...)
			})
		case opJoin:
			res.err = l.Join(key, d.callback(r), d.addOptions(r)...)
		case opAck:
			res.ack = l.Ack(key, peer)
		case opAckWith:
			res.ack = l.AckWith(key, peer, payload(o))
		case opNack:
			if o.n == 0 {
				res.ack = l.Nack(key, peer, reasons[o.err])
			} else {
				res.ack = l.NackAs(key, peer, reasons[o.err], classes[o.n])
			}
		case opAckBatch:
			res.n = l.AckBatch(keysOf(batch(o)), peer)
		case opPeerDown:
			res.n = l.PeerDown(peer, reasons[o.err])
		case opPeerUp:
			l.PeerUp(peer)
		default:
			return performOnKey(d, l, o)
		}
		return res
	}
	return l
}

// performOnKey performs the operations that inspect, change or end entries.
func performOnKey(d *driver[any], l *waitlist.WaitingList[any], o op) (res result[any]) {
	key := keys[o.key]
	switch o.kind {
	case opSetEntryQuorum:
		res.ok, res.err = l.SetQuorum(key, quorums[o.quorum].real)
	case opHas:
		res.ok = l.Has(key)
	case opExtend:
		res.ok = l.Extend(key, timeouts[o.time])
	case opComplete:
		res.ok = l.Complete(key, payload(o))
	case opFail:
		res.ok = l.Fail(key, reasons[o.err])
	case opFailFunc:
		nested := false
		res.n = l.FailFunc(func(key any) bool {
			if !nested {
				nested = true
				d.performNested(o)
				d.unwind(nil, min(o.termination, exits), false)
			}
			d.observer.predicateCalled(o, key)
			return matches(o, key)
		}, reasons[o.err])
	case opGet:
		var p waitlist.Parked[any]
		if p, res.ok = l.Get(key); res.ok {
			res.parked = append(res.parked, p)
		}
	}
	return res
}
