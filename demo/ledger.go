package main

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A ledger is what the leader's callbacks note of every write that was parked.
type ledger struct {
	sync.Mutex
	calls    int                     // callbacks, one for every write that was parked
	settles  int                     // second callbacks: one for each, with a WaitingList
	early    int                     // acks that counted until the callback
	acks     int                     // acks that counted in all, as the second callbacks see them
	waits    histogram               // of the committed writes
	overtime time.Duration           // the longest wait of those that timed out
	decided  map[waitlist.PeerID]int // whose answer ended it
	missing  map[waitlist.PeerID]int // who had not responded when it failed
	unneeded map[waitlist.PeerID]int // who had not responded when it committed
	refused  map[waitlist.PeerID]int // who had answered no, or was down
}

func newLedger() *ledger {
	return &ledger{
		decided:  make(map[waitlist.PeerID]int),
		missing:  make(map[waitlist.PeerID]int),
		unneeded: make(map[waitlist.PeerID]int),
		refused:  make(map[waitlist.PeerID]int),
	}
}

// ended is called from callbacks, so it must be short.
func (l *ledger) ended(out waitlist.Outcome[uint64]) {
	end, tally, waited := out.End, out.Tally, time.Since(out.Since)
	l.Lock()
	defer l.Unlock()
	l.calls++
	switch end {
	case waitlist.EndReached:
		l.waits.add(waited)
	case waitlist.EndTimedOut:
		l.overtime = max(l.overtime, waited)
	}
	if id, ok := tally.Decider(); ok {
		l.decided[id]++
	}
	for id := range tally.Missing() {
		if end == waitlist.EndReached {
			l.unneeded[id]++
		} else {
			l.missing[id]++
		}
	}
	for id := range tally.Refused() {
		l.refused[id]++
	}
	for range tally.Acked() {
		l.early++
	}
}

// settled is called from callbacks as well.
func (l *ledger) settled(tally waitlist.Tally) {
	l.Lock()
	defer l.Unlock()
	l.settles++
	for range tally.Acked() {
		l.acks++
	}
}
