package window

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist/internal/timer"
)

// Tracker keeps the [History] of a list. Requests and responses are counted only in the totals of
// their own shard or record, so that they do not contend for shared memory. The first request after
// each [Width] closes a bucket, by summing those totals.
//
// The tracker's lock is taken before the locks that sum takes. No method of Tracker may be called
// while one of those locks is held.
type Tracker struct {
	timer *timer.Timer
	now   func() time.Time // for readers, which must not move the timer's latest reading
	next  atomic.Int64     // when the open bucket ends

	mu      sync.Mutex
	sum     func() (calls Calls, peers []Totals) // may reuse its memory
	opened  time.Time                            // when the open bucket began
	history History                              // without that bucket
}

// NewTracker returns a tracker for the list with that timer and clock. sum returns the arguments of
// [History.Update].
func NewTracker(t *timer.Timer, now func() time.Time, sum func() (calls Calls, peers []Totals)) *Tracker {
	tracker := &Tracker{timer: t, now: now, sum: sum}
	tracker.next.Store(math.MinInt64)
	return tracker
}

// Advance opens a new bucket if the open one has ended. Call it before a request is counted. t may
// be nil.
func (t *Tracker) Advance(now int64) {
	if t != nil && now >= t.next.Load() {
		t.closeBucket(now)
	}
}

// closeBucket closes the open bucket and opens a new one. Concurrent requests do not wait for it.
// Each of them is counted in one of the two buckets.
func (t *Tracker) closeBucket(now int64) {
	if next := t.next.Load(); now < next || !t.next.CompareAndSwap(next, timer.Add(now, Width)) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	calls, peers := t.sum()
	t.history.Update(t.opened, calls, peers)
	t.opened = t.timer.Time(now)
}

// Read returns a copy of the history with the open bucket, and the time.
func (t *Tracker) Read() (*History, time.Time) {
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	history := t.history.Clone()
	calls, peers := t.sum()
	history.Update(t.opened, calls, peers)
	return history, now
}

// Forget drops the window of a peer.
func (t *Tracker) Forget(peer uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.history.Peers, peer)
}
