package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
)

// letter is a Message. Its times are ticks of waiting.ticks, and 0 until they have happened.
type letter struct {
	key           uint64
	plain         bool   // its quorum stays, and its entry does not settle
	written       uint64 // before its Add
	added, failed atomic.Uint64
}

// newLetter returns a letter, and a callback that records its failure and then calls done.
func (l *waiting) newLetter(key uint64, plain bool, done waitlist.Callback[uint64]) (*letter, waitlist.Callback[uint64]) {
	m := &letter{key: key, plain: plain, written: l.ticks.Add(1)}
	return m, func(out waitlist.Outcome[uint64]) {
		if out.Tally.End() > waitlist.EndCompleted { // of the entry, which may outlive this request
			m.failed.Store(l.ticks.Add(1))
		}
		done(out)
	}
}

// startSenders runs Outbox loops until the list has shut down, two of them for one peer. wait returns when they have ended.
func (l *waiting) startSenders(d dice) (wait func()) {
	var senders sync.WaitGroup
	for _, peer := range []waitlist.PeerID{1, 3, 3} {
		d := newDice(d.Uint64(), 0)
		senders.Go(func() {
			for l.connection(d, peer) {
			}
		})
	}
	return senders.Wait
}

// connection runs one loop, which stalls now and then. It reports whether to dial again.
func (l *waiting) connection(d dice, peer waitlist.PeerID) (redial bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(d.IntN(int(200*time.Millisecond))))
	defer cancel()
	seen, newest, asked := map[*letter]bool{}, uint64(0), l.ticks.Add(1)
	for batch := range waitlist.Outbox[*letter](ctx, l.list, peer) {
		for _, m := range batch {
			switch added, failed := m.added.Load(), m.failed.Load(); {
			case seen[m]:
				l.ledger.found("Outbox yields the message of key %d twice", m.key)
			case added != 0 && added < newest:
				l.ledger.found("Outbox yields the message of key %d after a later one", m.key)
			case failed != 0 && failed < asked:
				l.ledger.found("Outbox yields the message of key %d, which has failed", m.key)
			}
			seen[m], newest = true, max(newest, m.written)
		}
		l.sent.Add(uint64(len(batch)))
		if d.IntN(50) == 0 {
			l.lookForLostLetters(peer, seen, newest)
		}
		if d.IntN(200) == 0 {
			return true
		} else if d.IntN(20) == 0 {
			time.Sleep(time.Duration(d.IntN(int(5 * time.Millisecond))))
		}
		asked = l.ticks.Add(1)
	}
	return ctx.Err() != nil
}

// lookForLostLetters checks that a loop has passed over no letter that is still parked.
func (l *waiting) lookForLostLetters(peer waitlist.PeerID, seen map[*letter]bool, newest uint64) {
	for key, message := range l.list.Outstanding(peer) {
		m := message.(*letter)
		if added := m.added.Load(); m.plain && added != 0 && added < newest && !seen[m] {
			l.ledger.found("Outbox has skipped the message of key %d, which is parked", key)
		}
	}
}
