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

// A waitingDriver is the driver of a WaitingList.
type waitingDriver struct {
	*driver[uint64]
	list *waitlist.WaitingList[uint64]
	keys uint64
	// This lock serializes flapPeer. With two concurrent calls of PeerDown, the soak could not tell
	// which call's reason an outcome should have.
	flapping sync.Mutex

	requests  atomic.Uint64 // requests sent to trackedPeer
	responses atomic.Int64
	ticks     atomic.Uint64 // the logical clock for the times in a trackedMessage
}

var (
	quorums = []waitlist.Quorum{
		waitlist.Majority(1, 2, 3), waitlist.Majority(1, 2, 3), waitlist.Majority(1, 2, 3, 4, 5), waitlist.All(1, 2),
		waitlist.AtLeast(1, 1, 2, 3), waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.Majority(3, 4, 5)),
		waitlist.Weighted(3, map[waitlist.PeerID]uint64{1: 2, 2: 1, 3: 1}), waitlist.Answered(waitlist.Majority(1, 2, 3)),
		waitlist.External(), waitlist.Majority(),
	}
	errSend = errors.New("send failed")
)

func newWaitingDriver(s *shared, rng random) *waitingDriver {
	l := &waitingDriver{driver: newDriver[uint64](s, rng, "WaitingList"), keys: []uint64{10, 1000, 100_000}[rng.IntN(3)]}
	l.list = waitlist.New[uint64](l.listOptions())
	l.driver.list, l.driver.randomCall, l.driver.addAndEnd = l.list, l.randomCall, l.addAndEnd
	return l
}

func (l *waitingDriver) randomCall(rng random) {
	key, peer := rng.Uint64N(l.keys), waitlist.PeerID(1+rng.IntN(5))
	switch n := rng.IntN(100); {
	case n < 30:
		l.add(rng, key)
	case n < 34:
		l.join(rng, key)
	case n < 36:
		l.wait(rng, key)
	case n < 39:
		l.retry(rng)
	case n < 50:
		l.list.Ack(key, peer)
	case n < 70:
		l.trackBool(waitlist.EndReached, func(c *trackedCall) bool { return l.list.AckWith(key, peer, c) == waitlist.AckDecided })
	case n < 74:
		class, end := waitlist.Class(rng.IntN(5)-2), waitlist.EndReached
		if class == waitlist.Fatal {
			end = waitlist.EndFailed
		}
		l.trackBool(end, func(c *trackedCall) bool { return l.list.NackAs(key, peer, c, class) == waitlist.AckDecided })
	case n < 78:
		l.trackBool(waitlist.EndReached, func(c *trackedCall) bool { return l.list.Nack(key, peer, c) == waitlist.AckDecided })
	case n < 80:
		l.list.AckBatch([]uint64{key, key + 1, key + 2, key}, peer)
	case n < 84:
		l.trackBool(waitlist.EndCompleted, func(c *trackedCall) bool { return l.list.Complete(key, c) })
	case n < 88:
		l.trackBool(waitlist.EndFailed, func(c *trackedCall) bool { return l.list.Fail(key, c) })
	default:
		l.callRareMethod(rng, key, peer)
	}
}

func (l *waitingDriver) callRareMethod(rng random, key uint64, peer waitlist.PeerID) {
	switch rng.IntN(8) {
	case 0:
		l.list.Extend(key, time.Duration(rng.IntN(int(20*time.Millisecond))))
	case 1:
		// Change only even keys, because checkNoMessageSkipped needs entries with a fixed quorum.
		_, _ = l.list.SetQuorum(key&^1, quorums[rng.IntN(len(quorums))])
	case 2:
		if l.list.Has(key) {
			l.list.Peers()
		}
	case 3:
		if l.list.Get(key); rng.IntN(20) == 0 {
			l.ackOutstanding(peer)
		}
	case 4:
		if rng.IntN(100) == 0 {
			l.trackCount(waitlist.EndFailed, func(c *trackedCall) int {
				return l.list.FailFunc(func(k uint64) bool { return k%8 == key%8 }, c)
			})
		}
	case 5:
		if rng.IntN(100) == 0 {
			l.flapPeer(peer)
		}
	default:
		l.callCommonMethod(rng)
	}
}

// add parks a request, and then immediately acks it on behalf of up to three peers.
func (l *waitingDriver) add(rng random, key uint64) {
	r := &request{ledger: &l.ledger}
	opts := l.drawAddOptions(rng, r, true)
	m, done := l.newMessage(key, key%2 == 1 && !r.hasOnSettled, l.callback(rng, r))
	if rng.IntN(4) == 0 {
		opts = append(opts, waitlist.Message(m))
	}
	func() {
		defer r.recordIfExited()
		// Use AddOrJoin only without OnSettled, which a join would ignore.
		if quorum := quorums[rng.IntN(len(quorums))]; r.hasOnSettled || rng.IntN(4) > 0 {
			r.recordReturn(l.list.Add(key, quorum, done, opts...))
		} else {
			added, err := l.list.AddOrJoin(key, quorum, done, opts...)
			if r.recordReturn(err); added && err != nil {
				r.failf("AddOrJoin returned both added and the error %v", err)
			}
		}
	}()
	m.added.Store(l.ticks.Add(1))
	for peer := range waitlist.PeerID(rng.IntN(4)) {
		l.list.Ack(key, peer+1)
	}
}

// ackOutstanding acks every entry that Outstanding yields for peer.
func (l *waitingDriver) ackOutstanding(peer waitlist.PeerID) {
	for key, message := range l.list.Outstanding(peer) {
		if of := message.(*trackedMessage).key; of != key {
			l.ledger.failf("Outstanding yields the message of key %d for key %d", of, key)
		}
		l.list.Ack(key, peer)
	}
}

// addAndEnd adds a request under a key that no worker uses, and ends it. It returns the error of
// Add.
func (l *waitingDriver) addAndEnd(r *request) error {
	err := l.list.Add(l.keys+10, waitlist.External(), func(out waitlist.Outcome[uint64]) {
		r.recordOutcome(out.End, out.Err, out.Value, out.Tally)
	})
	r.recordReturn(err)
	l.trackBool(waitlist.EndCompleted, func(c *trackedCall) bool { return l.list.Complete(l.keys+10, c) })
	return err
}

func (l *waitingDriver) join(rng random, key uint64) {
	r := &request{ledger: &l.ledger}
	defer r.recordIfExited()
	r.recordReturn(l.list.Join(key, l.callback(rng, r), waitlist.InSession(l.session(rng))))
}

func (l *waitingDriver) wait(rng random, key uint64) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.recordIfExited()
	opts := l.drawAddOptions(rng, r, false)
	if rng.IntN(2) == 0 {
		opts = append(opts, waitlist.OrJoin())
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.IntN(int(time.Millisecond))))
	defer cancel()
	fails, acks := rng.IntN(10) == 0, rng.IntN(4)
	out, err := l.list.Wait(ctx, key, quorums[rng.IntN(len(quorums))], func() error {
		if fails {
			return errSend
		}
		for peer := range waitlist.PeerID(acks) {
			l.list.Ack(key, peer+1)
		}
		return nil
	}, opts...)
	r.recordWait(out.End, err, out.Value, out.Tally)
}

// recordWait records the results of a Wait.
func (r *request) recordWait(end waitlist.End, err error, value any, tally waitlist.Tally) {
	if end == 0 {
		r.recordReturn(err)
		return
	}
	r.recordReturn(nil)
	r.recordOutcome(end, err, value, tally)
}

// flapPeer marks a peer as down for up to a millisecond.
func (l *waitingDriver) flapPeer(peer waitlist.PeerID) {
	if !l.flapping.TryLock() {
		return
	}
	defer l.flapping.Unlock()
	defer l.list.PeerUp(peer)
	l.trackCount(waitlist.EndReached, func(c *trackedCall) int { return l.list.PeerDown(peer, c) })
	time.Sleep(time.Duration(rand.IntN(int(time.Millisecond))))
}
