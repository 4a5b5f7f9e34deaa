package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A trackedMessage is the value of a Message option. It records when events happened, as values of
// the logical clock waitingDriver.ticks. A time is 0 until its event has happened.
type trackedMessage struct {
	key           uint64
	plain         bool   // the entry has no OnSettled, and its quorum is never replaced
	created       uint64 // a time before Add was called
	added, failed atomic.Uint64
}

// newMessage returns a message, and a callback that calls done. If the message's entry has failed,
// the callback first records the time of the failure.
func (l *waitingDriver) newMessage(key uint64, plain bool, done waitlist.Callback[uint64]) (*trackedMessage, waitlist.Callback[uint64]) {
	m := &trackedMessage{key: key, plain: plain, created: l.ticks.Add(1)}
	return m, func(out waitlist.Outcome[uint64]) {
		// Use the entry's End, because the entry may outlive this request.
		if out.Tally.End() > waitlist.EndCompleted {
			m.failed.Store(l.ticks.Add(1))
		}
		done(out)
	}
}

// startSenders runs three Outbox loops until the list has shut down. Two of the loops are for the
// same peer. The returned function waits for all loops to end.
func (l *waitingDriver) startSenders(rng random) (wait func()) {
	var senders sync.WaitGroup
	for _, peer := range []waitlist.PeerID{1, 3, 3} {
		rng := newRandom(rng.Uint64(), 0)
		senders.Go(func() {
			for l.runConnection(rng, peer) {
			}
		})
	}
	return senders.Wait
}

// runConnection runs one Outbox loop that occasionally stalls, and checks the messages that it
// yields. It reports whether to start another loop, as a sender does after reconnecting.
func (l *waitingDriver) runConnection(rng random, peer waitlist.PeerID) (redial bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.IntN(int(200*time.Millisecond))))
	defer cancel()
	seen, newest, batchRequested := map[*trackedMessage]bool{}, uint64(0), l.ticks.Add(1)
	for batch := range waitlist.Outbox[*trackedMessage](ctx, l.list, peer) {
		for _, m := range batch {
			switch added, failed := m.added.Load(), m.failed.Load(); {
			case seen[m]:
				l.ledger.failf("Outbox yields the message of key %d twice", m.key)
			case added != 0 && added < newest:
				l.ledger.failf("Outbox yields the message of key %d after a later one", m.key)
			case failed != 0 && failed < batchRequested:
				l.ledger.failf("Outbox yields the message of key %d, which has failed", m.key)
			}
			seen[m], newest = true, max(newest, m.created)
		}
		l.sent.Add(uint64(len(batch)))
		if rng.IntN(50) == 0 {
			l.checkNoMessageSkipped(peer, seen, newest)
		}
		if rng.IntN(200) == 0 {
			return true
		} else if rng.IntN(20) == 0 {
			time.Sleep(time.Duration(rng.IntN(int(5 * time.Millisecond))))
		}
		batchRequested = l.ticks.Add(1)
	}
	return ctx.Err() != nil
}

// checkNoMessageSkipped checks that an Outbox loop has not skipped the message of a parked entry.
func (l *waitingDriver) checkNoMessageSkipped(peer waitlist.PeerID, seen map[*trackedMessage]bool, newest uint64) {
	for key, message := range l.list.Outstanding(peer) {
		m := message.(*trackedMessage)
		if added := m.added.Load(); m.plain && added != 0 && added < newest && !seen[m] {
			l.ledger.failf("Outbox has skipped the message of key %d, which is parked", key)
		}
	}
}
