package report

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// A Metrics counts what the leader's callbacks see. Lock it to read while they may run.
type Metrics struct {
	sync.Mutex
	Calls          int                     // callbacks, one for every write that was parked
	Settles        int                     // OnSettled callbacks
	EarlyAcks      int                     // acks before the reply
	Acks           int                     // all acks, as OnSettled sees them
	Waits          Histogram               // of the committed writes
	LongestTimeout time.Duration           // the longest wait of those that timed out
	Decided        map[waitlist.PeerID]int // whose response ended it
	Missing        map[waitlist.PeerID]int // who had not responded when it failed
	Unneeded       map[waitlist.PeerID]int // who had not responded when it committed
	Nacked         map[waitlist.PeerID]int // who had nacked, or was down
}

func NewMetrics() *Metrics {
	return &Metrics{
		Decided:  make(map[waitlist.PeerID]int),
		Missing:  make(map[waitlist.PeerID]int),
		Unneeded: make(map[waitlist.PeerID]int),
		Nacked:   make(map[waitlist.PeerID]int),
	}
}

// Ended is called from callbacks, so it must be short.
func (l *Metrics) Ended(out waitlist.Outcome[uint64]) {
	end, tally, waited := out.End, out.Tally, time.Since(out.Since)
	l.Lock()
	defer l.Unlock()
	l.Calls++
	switch end {
	case waitlist.EndReached:
		l.Waits.add(waited)
	case waitlist.EndTimedOut:
		l.LongestTimeout = max(l.LongestTimeout, waited)
	}
	if id, ok := tally.Decider(); ok {
		l.Decided[id]++
	}
	for id := range tally.Missing() {
		if end == waitlist.EndReached {
			l.Unneeded[id]++
		} else {
			l.Missing[id]++
		}
	}
	for id := range tally.Refused() {
		l.Nacked[id]++
	}
	for range tally.Acked() {
		l.EarlyAcks++
	}
}

// Settled is called from callbacks as well.
func (l *Metrics) Settled(tally waitlist.Tally) {
	l.Lock()
	defer l.Unlock()
	l.Settles++
	for range tally.Acked() {
		l.Acks++
	}
}
