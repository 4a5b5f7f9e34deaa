package scenario

import (
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/demo/internal/cluster"
)

// A Metrics counts what the leader's callbacks see. Lock it to read while they may run.
type Metrics struct {
	sync.Mutex
	Calls          int           // callbacks, one for every write that was parked
	Settles        int           // OnSettled callbacks
	EarlyAcks      int           // acks before the reply
	Acks           int           // all acks, as OnSettled sees them
	Waits          Histogram     // of the committed writes
	LongestTimeout time.Duration // the longest wait of those that timed out
	Decided        byPeer        // whose response ended it
	Missing        byPeer        // who had not responded when it failed
	Unneeded       byPeer        // who had not responded when it committed
	Nacked         byPeer        // who had nacked, or was down
}

// byPeer is indexed by PeerID.
type byPeer [cluster.Size + 1]int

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
