package waitlist

import (
	"errors"
)

// This file exports internals for internals_test.go. That file cannot be in package waitlist,
// because it imports internal/kit, which imports waitlist.

const (
	DefaultShards = defaultShards
	MaxShards     = maxShards
)

var EndOfTime = endOfTime

// ShardOf returns the shard of key. Compare two results to learn whether two keys share a shard.
func ShardOf[K comparable](l *WaitingList[K], key K) any {
	s, _ := l.locate(key)
	return s
}

// NumShards returns how many shards a list has.
func NumShards[K comparable](l *WaitingList[K]) int { return len(l.engine.shards) }

// EntriesWithExtras returns how many entries use additional memory for options or waiters.
func EntriesWithExtras[K comparable](l *WaitingList[K]) (n int) {
	l.engine.eachShard(func(s *shard[K]) {
		for _, e := range s.entries.All() {
			if e.extra != nil || e.waiters != nil {
				n++
			}
		}
	})
	return n
}

// CapacityInUse returns how much of the capacity is in use.
func CapacityInUse[K comparable](l *WaitingList[K]) int64 { return l.engine.inUse.Load() }

// BeginPeerDown marks a peer as down, which is what PeerDown does before it scans the entries.
func BeginPeerDown[K comparable](l *WaitingList[K], peer PeerID, reason error) {
	l.setDown(peer, reason)
}

// DrainInSteps simulates the end of a shutdown. It calls between when the last entry is gone, but
// the list's timer has not been stopped yet.
func DrainInSteps[K comparable](l *WaitingList[K], between func()) {
	l.engine.closing.undrained.Store(0)
	l.engine.checkDone()
	between()
	l.engine.closing.undrained.Store(1)
	l.engine.shardsDrained(1)
}

// TimersInMemory returns how many timers a FakeClock refers to.
func TimersInMemory(c *FakeClock) (n int) {
	for _, timer := range c.waiting[:cap(c.waiting)] {
		if timer != nil {
			n++
		}
	}
	return n
}

// ArmedWaits returns how many calls of WaitArmed are blocked.
func ArmedWaits(c *FakeClock) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.armedWaits)
}

// CheckClock returns an error if an invariant of the FakeClock does not hold.
func CheckClock(c *FakeClock) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.moving && !c.now.Equal(c.target):
		return errors.New("no Advance is running, but the clock has not reached its target")
	case c.now.After(c.target):
		return errors.New("the clock has passed its target")
	}
	for i, timer := range c.waiting {
		switch {
		case !timer.armed:
			return errors.New("a queued timer is not armed")
		case timer.due.Before(c.now):
			return errors.New("a queued timer is overdue")
		case int(timer.index) != i || c.waiting.Less(i, max(i-1, 0)/2):
			return errors.New("the queued timers are out of order")
		}
	}
	for ready, n := range c.armedWaits {
		if n <= len(c.waiting) {
			return errors.New("a call of WaitArmed is blocked, although enough timers are armed")
		}
		select {
		case <-ready:
			return errors.New("a call of WaitArmed was woken, but not removed")
		default:
		}
	}
	return nil
}
