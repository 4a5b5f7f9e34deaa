package etcdwait

import (
	"fmt"
	"maps"
	"sync"

	"github.com/waitlist-go/waitlist"
)

// WaitTime is etcd's interface of the same name: goroutines wait until a logical deadline,
// such as an applied index, is reached. It is safe for concurrent use.
type WaitTime interface {
	// Wait returns a channel that is closed once Trigger is called with this deadline or a
	// later one. It is closed already if that has happened.
	Wait(deadline uint64) <-chan struct{}
	// Trigger closes the channels of all waits with this deadline or an earlier one.
	Trigger(deadline uint64)
}

// TimeList is a [WaitTime] on a [waitlist.WatermarkList]. All waits for one deadline share
// one entry and one channel, so abandoned waits cost nothing extra. Make one
// with [NewTimeList] or [NewTimeListWith].
type TimeList struct {
	// mu is held during all of Wait and Trigger. So a Wait that has returned is seen by every
	// Trigger that begins later, and its channel is closed when that Trigger returns. Lock
	// order: mu, then the list's own.
	mu   sync.Mutex
	list *waitlist.WatermarkList[uint64]
	done waitlist.Callback[uint64] // release, made once

	// Invariant: waits has one channel for each entry that is parked. Guarded by mu.
	waits map[uint64]chan struct{}
	peak  int    // the most that waits has held since it was made
	mark  uint64 // the list's watermark
}

var _ WaitTime = (*TimeList)(nil)

// NewTimeList makes a TimeList, as etcd's function does. Deadline 0 is reached.
func NewTimeList() *TimeList { return NewTimeListWith(waitlist.Options{}) }

// NewTimeListWith makes a [TimeList] with a name and with hooks. It ignores Timeout,
// ManualSweep, Capacity and Executor of opts: waits never expire and are never rejected, and
// Trigger has closed the channels when it returns. A hook must not call Wait or Trigger of
// this list, whose lock is held.
func NewTimeListWith(opts waitlist.Options) *TimeList {
	l := &TimeList{
		list:  waitlist.NewWatermarkList[uint64](0, own(opts)),
		waits: map[uint64]chan struct{}{},
	}
	l.done = l.release
	return l
}

// closed is what a Wait for a reached deadline returns.
var closed = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// Wait implements [WaitTime].
func (l *TimeList) Wait(deadline uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ch, ok := l.waits[deadline]; ok {
		return ch
	}
	if deadline <= l.mark {
		return closed
	}
	// Only Trigger moves the mark, and mu is held: the entry is parked, not completed.
	if err := l.list.Add(deadline, l.done); err != nil {
		panic(fmt.Sprintf("etcdwait: %v", err))
	}
	ch := make(chan struct{})
	l.waits[deadline] = ch
	l.peak = max(l.peak, len(l.waits))
	return ch
}

// Trigger implements [WaitTime]. A deadline lower than an earlier one changes nothing. It
// visits only the deadlines that it releases.
func (l *TimeList) Trigger(deadline uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if deadline <= l.mark {
		return
	}
	l.mark = deadline
	l.list.Advance(deadline)
	if l.peak > manyWaits && len(l.waits) < l.peak/4 { // a map does not shrink by itself
		waits := make(map[uint64]chan struct{}, len(l.waits))
		maps.Copy(waits, l.waits)
		l.waits, l.peak = waits, len(waits)
	}
}

// manyWaits is how many waits a map may have held that is kept when most of them are gone.
const manyWaits = 1024

// release closes the channel of an entry that the watermark has reached. Trigger, which
// called Advance, holds mu.
func (l *TimeList) release(out waitlist.Outcome[uint64]) {
	close(l.waits[out.Key])
	delete(l.waits, out.Key)
}

// Name returns the name from the options.
func (l *TimeList) Name() string { return l.list.Name() }

// Len returns the number of deadlines being waited for.
func (l *TimeList) Len() int { return l.list.Len() }

// Stats returns the list's counters. A deadline with any number of waits counts once.
func (l *TimeList) Stats() waitlist.Stats { return l.list.Stats() }

// Oldest returns the n deadlines that have been waited for longest, oldest first.
func (l *TimeList) Oldest(n int) []waitlist.Parked[uint64] { return l.list.Oldest(n) }
