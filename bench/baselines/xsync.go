package baselines

import (
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"
)

// Xsync has the duties of [Minimal], on a concurrent map with lock-free lookups.
// Entries are not reused, since a late ack may still hold one.
type Xsync struct {
	now     Clock
	timeout time.Duration
	pending *xsync.Map[uint64, *xsyncEntry]
}

type xsyncEntry struct {
	state    atomic.Uint32 // a bit for each peer that has acked, and expiredBit
	done     Done
	deadline time.Duration
}

const expiredBit = 1 << 31

func hasEnded(state uint32) bool { return state&expiredBit != 0 || isMajority(state) }

// NewXsync returns an empty table. Its owner calls Sweep.
func NewXsync(now Clock, timeout time.Duration) *Xsync {
	return &Xsync{now, timeout, xsync.NewMap[uint64, *xsyncEntry]()}
}

// Add parks a request.
func (x *Xsync) Add(key uint64, done Done) {
	x.pending.Store(key, &xsyncEntry{done: done, deadline: x.now() + x.timeout})
}

// Ack counts a peer's ack.
func (x *Xsync) Ack(key, peer uint64) {
	if e, ok := x.pending.Load(key); ok {
		x.set(key, e, 1<<peer)
	}
}

// Sweep scans all requests and ends those that are due.
func (x *Xsync) Sweep() {
	now := x.now()
	for key, e := range x.pending.AllRelaxed() {
		if e.deadline <= now {
			x.set(key, e, expiredBit)
		}
	}
}

// set adds a bit to the entry's state, and ends the entry if that bit decides it.
func (x *Xsync) set(key uint64, e *xsyncEntry, bit uint32) {
	if old := e.state.Or(bit); !hasEnded(old) && hasEnded(old|bit) {
		x.pending.Delete(key)
		e.done(key, bit != expiredBit)
	}
}
