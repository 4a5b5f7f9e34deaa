package waitlist

import (
	"errors"
)

// This file exports what internals_test.go needs, which imports internal/kit and so cannot be in this package.

const (
	DefaultShards = defaultShards
	MaxShards     = maxShards
)

var EndOfTime = endOfTime

// ShardOf returns a key's shard, to be compared with others.
func ShardOf[K comparable](l *WaitingList[K], key K) any {
	s, _ := l.locate(key)
	return s
}

// NumShards returns how many shards a list has.
func NumShards[K comparable](l *WaitingList[K]) int { return len(l.engine.shards) }

// EntriesWithExtras returns how many entries have an extra or a waiter.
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

// DrainInSteps takes the two steps that end a shutdown, and calls between after the first: the last entry is gone, but
// the timer has not been stopped.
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

// ArmedWaits returns how many calls of WaitArmed block.
func ArmedWaits(c *FakeClock) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.armedWaits)
}

// CheckClock returns which invariant of a FakeClock does not hold.
func CheckClock(c *FakeClock) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.moving && !c.now.Equal(c.target):
		return errors.New("at rest, but not at the target")
	case c.now.After(c.target):
		return errors.New("past the target")
	}
	for i, timer := range c.waiting {
		switch {
		case !timer.armed:
			return errors.New("waiting, but not armed")
		case timer.due.Before(c.now):
			return errors.New("overdue")
		case i > 0 && c.waiting[i-1].compare(timer) >= 0:
			return errors.New("out of order")
		}
	}
	for ready, n := range c.armedWaits {
		if n <= len(c.waiting) {
			return errors.New("a call of WaitArmed blocks, but has what it asks for")
		}
		select {
		case <-ready:
			return errors.New("a call of WaitArmed was woken, but not removed")
		default:
		}
	}
	return nil
}
