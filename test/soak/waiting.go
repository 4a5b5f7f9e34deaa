package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// waiting is the life of a WaitingList.
type waiting struct {
	*life[uint64]
	list  *waitlist.WaitingList[uint64]
	keys  uint64
	peers sync.Mutex // held while a peer goes down or up: of two reasons at once nobody could say which counts

	requests  atomic.Uint64 // to trackedPeer
	responses atomic.Int64
	ticks     atomic.Uint64 // orders what happens to letters
}

var (
	rules = []waitlist.Quorum{
		waitlist.Majority(1, 2, 3), waitlist.Majority(1, 2, 3), waitlist.Majority(1, 2, 3, 4, 5), waitlist.All(1, 2),
		waitlist.AtLeast(1, 1, 2, 3), waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.Majority(3, 4, 5)),
		waitlist.Weighted(3, map[waitlist.PeerID]uint64{1: 2, 2: 1, 3: 1}), waitlist.Answered(waitlist.Majority(1, 2, 3)),
		waitlist.External(), waitlist.Majority(),
	}
	errSend = errors.New("send failed")
)

func newWaiting(w *world, d dice) *waiting {
	l := &waiting{life: newLife[uint64](w, d, "WaitingList"), keys: []uint64{10, 1000, 100_000}[d.IntN(3)]}
	l.list = waitlist.New[uint64](l.listOptions())
	l.life.list, l.life.act, l.life.probe = l.list, l.act, l.parkOne
	return l
}

func (l *waiting) act(d dice) {
	key, peer := d.Uint64N(l.keys), waitlist.PeerID(1+d.IntN(5))
	switch n := d.IntN(100); {
	case n < 30:
		l.add(d, key)
	case n < 34:
		l.join(d, key)
	case n < 36:
		l.wait(d, key)
	case n < 39:
		l.retry(d)
	case n < 50:
		l.list.Ack(key, peer)
	case n < 70:
		l.decides(waitlist.EndReached, func(c *claim) bool { return l.list.AckWith(key, peer, c) == waitlist.AckDecided })
	case n < 74:
		class, end := waitlist.Class(d.IntN(5)-2), waitlist.EndReached
		if class == waitlist.Fatal {
			end = waitlist.EndFailed
		}
		l.decides(end, func(c *claim) bool { return l.list.NackAs(key, peer, c, class) == waitlist.AckDecided })
	case n < 78:
		l.decides(waitlist.EndReached, func(c *claim) bool { return l.list.Nack(key, peer, c) == waitlist.AckDecided })
	case n < 80:
		l.list.AckBatch([]uint64{key, key + 1, key + 2, key}, peer)
	case n < 84:
		l.decides(waitlist.EndCompleted, func(c *claim) bool { return l.list.Complete(key, c) })
	case n < 88:
		l.decides(waitlist.EndFailed, func(c *claim) bool { return l.list.Fail(key, c) })
	default:
		l.rarely(d, key, peer)
	}
}

func (l *waiting) rarely(d dice, key uint64, peer waitlist.PeerID) {
	switch d.IntN(8) {
	case 0:
		l.list.Extend(key, time.Duration(d.IntN(int(20*time.Millisecond))))
	case 1:
		_, _ = l.list.SetQuorum(key&^1, rules[d.IntN(len(rules))]) // odd keys keep their quorum
	case 2:
		if l.list.Has(key) {
			l.list.Peers()
		}
	case 3:
		if l.list.Get(key); d.IntN(20) == 0 {
			l.resend(peer)
		}
	case 4:
		if d.IntN(100) == 0 {
			l.does(waitlist.EndFailed, func(c *claim) int {
				return l.list.FailFunc(func(k uint64) bool { return k%8 == key%8 }, c)
			})
		}
	case 5:
		if d.IntN(100) == 0 {
			l.blink(peer)
		}
	default:
		l.onBoth(d)
	}
}

// add parks a request, whose peers mostly answer at once.
func (l *waiting) add(d dice, key uint64) {
	r := &request{ledger: &l.ledger}
	opts := l.options(d, r, true)
	m, done := l.newLetter(key, key%2 == 1 && !r.settles, l.callback(d, r))
	if d.IntN(4) == 0 {
		opts = append(opts, waitlist.Message(m))
	}
	func() {
		defer r.left()
		if quorum := rules[d.IntN(len(rules))]; r.settles || d.IntN(4) > 0 { // a join would ignore OnSettled
			r.returned(l.list.Add(key, quorum, done, opts...))
		} else {
			added, err := l.list.AddOrJoin(key, quorum, done, opts...)
			if r.returned(err); added && err != nil {
				r.found("AddOrJoin has added, and returned %v", err)
			}
		}
	}()
	m.added.Store(l.ticks.Add(1))
	for peer := range waitlist.PeerID(d.IntN(4)) {
		l.list.Ack(key, peer+1)
	}
}

// resend lets a peer ack what it owes.
func (l *waiting) resend(peer waitlist.PeerID) {
	for key, message := range l.list.Outstanding(peer) {
		if of := message.(*letter).key; of != key {
			l.ledger.found("Outstanding yields the message of key %d for key %d", of, key)
		}
		l.list.Ack(key, peer)
	}
}

// parkOne uses a key that nobody else does.
func (l *waiting) parkOne(r *request) error {
	err := l.list.Add(l.keys+10, waitlist.External(), func(out waitlist.Outcome[uint64]) {
		r.ended(out.End, out.Err, out.Value, out.Tally)
	})
	r.returned(err)
	l.decides(waitlist.EndCompleted, func(c *claim) bool { return l.list.Complete(l.keys+10, c) })
	return err
}

func (l *waiting) join(d dice, key uint64) {
	r := &request{ledger: &l.ledger}
	defer r.left()
	r.returned(l.list.Join(key, l.callback(d, r), waitlist.InSession(l.session(d))))
}

func (l *waiting) wait(d dice, key uint64) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.left()
	opts := l.options(d, r, false)
	if d.IntN(2) == 0 {
		opts = append(opts, waitlist.OrJoin())
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(d.IntN(int(time.Millisecond))))
	defer cancel()
	fails, acks := d.IntN(10) == 0, d.IntN(4)
	out, err := l.list.Wait(ctx, key, rules[d.IntN(len(rules))], func() error {
		if fails {
			return errSend
		}
		for peer := range waitlist.PeerID(acks) {
			l.list.Ack(key, peer+1)
		}
		return nil
	}, opts...)
	r.waited(out.End, err, out.Value, out.Tally)
}

// waited enters what a Wait has returned.
func (r *request) waited(end waitlist.End, err error, value any, tally waitlist.Tally) {
	if end == 0 {
		r.returned(err)
		return
	}
	r.returned(nil)
	r.ended(end, err, value, tally)
}

// blink lets a peer go down, and up again.
func (l *waiting) blink(peer waitlist.PeerID) {
	if !l.peers.TryLock() {
		return
	}
	defer l.peers.Unlock()
	defer l.list.PeerUp(peer)
	l.does(waitlist.EndReached, func(c *claim) int { return l.list.PeerDown(peer, c) })
	time.Sleep(time.Duration(rand.IntN(int(time.Millisecond))))
}
