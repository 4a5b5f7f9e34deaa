package waitlist

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/waitlist-go/waitlist/internal/table"
)

// All other tests are in package waitlist_test. What they need of the inside is exported here.
const (
	Chunk         = chunk
	DefaultShards = defaultShards
	FewEntries    = fewEntries
	MaxShards     = maxShards
	MoverPatience = moverPatience
	NumEnds       = numEnds
	Unmade        = unmade
)

var (
	Bare      = bare
	EndOfTime = endOfTime
)

// ShardOf returns a key's shard, to be compared with others.
func ShardOf[K comparable](l *WaitingList[K], key K) any {
	s, _ := l.locate(key)
	return s
}

// NumShards returns how many shards a list has.
func NumShards[K comparable](l *WaitingList[K]) int { return len(l.hashed) }

// IsIndexed tells whether a key's shard is indexed.
func IsIndexed[K comparable](l *WaitingList[K], key K) bool {
	s, _ := l.locate(key)
	return s.indexed
}

// ShardsWithExtras returns how many shards hold an entry that has an extra.
func ShardsWithExtras[K comparable](l *WaitingList[K]) (n int) {
	for _, s := range l.hashed {
		if s.extras > 0 {
			n++
		}
	}
	return n
}

// PlacesTaken returns how many places under the capacity are taken.
func PlacesTaken[K comparable](l *WaitingList[K]) int64 { return l.engine.places.Load() }

// AnyPeerDown tells whether a list remembers a peer that is down.
func AnyPeerDown[K comparable](l *WaitingList[K]) bool { return l.engine.down.Load() != nil }

// BeginPeerDown does what PeerDown does first: before it looks at what is parked.
func BeginPeerDown[K comparable](l *WaitingList[K], peer PeerID, reason error) {
	l.setDown(func(d *downList) *downList { return d.with(peer, reason) })
}

// SkipRegistrations makes a list believe that n more requests were added.
func SkipRegistrations[I Integer](w *WatermarkList[I], n uint64) { w.ordered.added += n }

// Sound makes a rule ready for use.
func Sound(q Quorum) error {
	_, err := q.sound()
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

// Two keys may have one hash of 32 bits.
func TestFailFunc_TellsKeysOfEqualHashApart(t *testing.T) {
	for _, n := range []int{3, 100} { // without a table and with one
		l := New[int](Options{ManualSweep: true, Shards: 1})
		home := l.hashed[0]
		for key := range n {
			require.NoError(t, l.Add(key, All(1), func(Outcome[int]) {}))
		}
		for slot := range home.live { // as if their hashes were one
			e := home.entry(slot)
			e.id = 7<<32 | e.id&math.MaxUint32
		}
		if home.tags = (tags{}); !home.indexed {
			for slot := range home.live {
				home.tags.put(slot, 7)
			}
		} else {
			home.table = table.Table{}
			for slot := range home.live {
				home.table.Put(7, slot, slot+1)
			}
		}
		for ended := range n {
			require.Equal(t, 1, l.FailFunc(func(key int) bool { return key == ended }, nil))
			if home.indexed {
				require.NoError(t, home.table.Check(int(home.live)))
			}
			slot, _ := home.lookup(7, ended)
			require.EqualValues(t, gone, slot)
			for parked := ended + 1; parked < n; parked++ {
				slot, e := home.lookup(7, parked)
				require.Equal(t, parked, e.key)
				require.Same(t, home.entry(slot), e)
			}
		}
	}
}

// The count of registrations that is part of an entry's id wraps around, and the hash beside it stays.
func TestAdd_AfterFourBillionOthersIsFound(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	l.hashed[0].added = math.MaxUint32 - 50
	for key := range 100 {
		require.NoError(t, l.Add(key, All(1), func(Outcome[int]) {}))
	}
	for key := range 100 {
		require.Equal(t, AckDecided, l.Ack(key, 1))
	}
}

// What a request writes lies in two cache lines: the first of the shard and the entry's. No line holds parts
// of two shards or two entries.
func TestClaim_CacheLinesOfARequest(t *testing.T) {
	if strconv.IntSize != 64 {
		t.Skip("laid out for 64 bits")
	}
	const line = 64
	assert.EqualValues(t, line, unsafe.Sizeof(entry[uint64]{}))
	assert.EqualValues(t, line, unsafe.Sizeof([chunk]uint64{}))
	assert.Zero(t, unsafe.Sizeof(Outcome[uint64]{})%16, "else each second copy waits for the first")
	var s hashed[uint64]
	assert.EqualValues(t, line, unsafe.Offsetof(s.tags)+16, "what is written ends here")
	assert.EqualValues(t, 2*line, unsafe.Offsetof(s.agenda), "what is read ends here")
	assert.EqualValues(t, 3*line, unsafe.Offsetof(s.index), "what only an indexed shard reads begins here, and ends with its table")
	assert.EqualValues(t, 4*line, unsafe.Sizeof(s))
	var w WatermarkList[uint64]
	assert.Zero(t, unsafe.Offsetof(w.ordered)+unsafe.Offsetof(w.ordered.shard))
	for range 10 {
		l := New[uint64](Options{})
		for key := range uint64(1000) {
			require.NoError(t, l.Add(key, Majority(1, 2, 3), func(Outcome[uint64]) {}))
		}
		for _, s := range l.hashed {
			require.Zero(t, uintptr(unsafe.Pointer(s))%line)
			for slot := range s.entries.Len() {
				require.Zero(t, uintptr(unsafe.Pointer(s.entry(slot)))%line)
			}
		}
		require.NoError(t, l.Close())
	}
}

// Between the last claim and the stop of the timer an Add that was overtaken may
// still arm it; whoever looks then must not find the list done.
func TestDone_NotBeforeTheTimerIsStopped(t *testing.T) {
	l := New[int](Options{})
	l.engine.undrained.Store(0) // as the last claim leaves it
	l.engine.checkDone()
	select {
	case <-l.Done():
		require.Fail(t, "done too early")
	default:
	}
	l.engine.undrained.Store(1)
	l.engine.shardDrained()
	<-l.Done()
}

// The timer has fired, and an Add has parked, when the list is closed. Neither arms the timer again.
func TestDone_NobodyWhomCloseOvertakesArmsTheTimer(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	l := New[int](Options{Clock: clock})
	require.NoError(t, l.Add(1, All(1), func(Outcome[int]) {}))
	require.NoError(t, l.Close())
	l.engine.sweep(l.engine.now(), 0, true)
	l.engine.arm(l.engine.now() + 1)
	require.Zero(t, clock.Armed())
}

// Two Adds have found no timer armed. The one with the later deadline comes second, and does not put the timer off.
func TestSweeper_TheLaterOfTwoDeadlinesArmsNothing(t *testing.T) {
	clock := NewFakeClock(time.Unix(0, 0))
	l := New[int](Options{Clock: clock})
	now := l.engine.now()
	l.engine.armEarlier(now + 1)
	l.engine.armEarlier(now + 2)
	next, _ := clock.Next()
	require.EqualValues(t, 1, next)
}

// What a call claims goes through memory that is used again: the type of the key is the test's own.
func TestQueue_ItsMemoryIsUsedAgain(t *testing.T) {
	type key int
	l := New[key](Options{ManualSweep: true})
	for range 100 { // a pool may forget
		require.NoError(t, l.Add(1, All(1), func(Outcome[key]) {}))
		require.Equal(t, 1, l.AckBatch([]key{1}, 1))
		if l.engine.blocks.Get() != nil {
			return
		}
	}
	require.Fail(t, "each call allocates")
}

// The queue against a plain slice, through lengths at which chunks begin and end.
func TestRunQueue_IsFirstInFirstOut(t *testing.T) {
	var q runQueue
	var got, want []int
	pushed := 0
	push := func() {
		i := pushed
		pushed++
		want = append(want, i)
		q.push(func() { got = append(got, i) })
	}
	for _, n := range []int{1, 7, 8, 9, 24, 511, 512, 513, 3000} {
		for _, left := range []int{0, 1, n / 2} {
			for range n {
				push()
			}
			for range n - left {
				run, ok := q.pop()
				require.True(t, ok)
				run()
			}
		}
	}
	for run, ok := q.pop(); ok; run, ok = q.pop() {
		run()
	}
	require.Equal(t, want, got)
	require.Zero(t, q)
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

// Keys that follow a pattern, as ids from a counter or of several nodes do, must not meet in a few shards, nor
// have few tags.
func TestHash_SpreadsIntegersThatFollowAPattern(t *testing.T) {
	spread := func(name string, hash func(i int) uint64) {
		const keys = 1 << 15
		var shards, tags [128]int
		for i := range keys {
			h := hash(i)
			shards[h>>32%128]++
			tags[uint32(h)>>24&0x7f]++
		}
		most := 2 * keys / 128
		assert.Less(t, slices.Max(shards[:]), most, "%s: keys in one shard", name)
		assert.Less(t, slices.Max(tags[:]), most, "%s: keys with one tag", name)
	}
	type id uint64
	for range 20 { // the seeds are random
		wide, narrow, named := hasher[int64](), hasher[int32](), hasher[id]()
		for shift := range 48 {
			spread(fmt.Sprintf("steps of 1<<%d", shift), func(i int) uint64 { return wide(int64(i) << shift) })
		}
		spread("int32", func(i int) uint64 { return narrow(int32(-i)) })
		spread("a named type, ids of four nodes", func(i int) uint64 { return named(id(i%4)<<60 | id(i/4)) })
	}
}

// What lies behind a key of four bytes is not part of it.
func TestHash_OfANarrowKeyReadsNoFurther(t *testing.T) {
	hash := hasher[int32]()
	litter(0)
	before := hash(7)
	litter(math.MaxUint64)
	require.Equal(t, before, hash(7))
}

// litter leaves a pattern where the next call from the same function has its arguments and variables.
//
//go:noinline
func litter(pattern uint64) {
	var words [64]uint64
	for i := range words {
		words[i] = pattern
	}
	runtime.KeepAlive(&pattern)
	runtime.KeepAlive(&words)
}
