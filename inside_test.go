package waitlist

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// What internals_test.go needs is exported here. It imports internal/kit, and so cannot be in this package.
const (
	DefaultShards = defaultShards
	MaxShards     = maxShards
	NumEnds       = numEnds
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

// AnyPeerDown tells whether a list remembers a peer that is down.
func AnyPeerDown[K comparable](l *WaitingList[K]) bool { return l.engine.down.Load() != nil }

// BeginPeerDown does what PeerDown does first: before it looks at what is parked.
func BeginPeerDown[K comparable](l *WaitingList[K], peer PeerID, reason error) {
	l.setDown(peer, reason)
}

// Sound makes a rule ready for use.
func Sound(q Quorum) error {
	_, err := q.compiled()
	return err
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
			return errors.New("a call of WaitArmed was woken, but not taken off")
		default:
		}
	}
	return nil
}

// Between the last claim and the stop of the timer an Add that was overtaken may
// still arm it; whoever looks then must not find the list done.
func TestDone_NotBeforeTheTimerIsStopped(t *testing.T) {
	l := New[int](Options{})
	l.engine.closing.undrained.Store(0) // as the last claim leaves it
	l.engine.checkDone()
	select {
	case <-l.Done():
		require.Fail(t, "done too early")
	default:
	}
	l.engine.closing.undrained.Store(1)
	l.engine.shardsDrained(1)
	<-l.Done()
}

func TestFakeClock_LetsGoOfTimersThatAreOver(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	stopped := clock.AfterFunc(time.Second, func() {})
	clock.AfterFunc(time.Second, func() {})
	stopped.Stop()
	clock.Advance(time.Second)
	for _, timer := range clock.waiting[:cap(clock.waiting)] {
		assert.Nil(t, timer)
	}
}
