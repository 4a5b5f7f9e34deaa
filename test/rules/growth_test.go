package rules

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	. "github.com/waitlist-go/waitlist/internal/kit"
)

// crowd is a list with one shard beside a map that must say the same. The number of entries swings between none and
// hundreds, because a shard keeps few of them in another way than many.
type crowd struct {
	t        *testing.T
	rng      *rand.Rand
	clock    *FakeClock
	list     List[int]
	deadline map[int]time.Time // by key, of what is parked
	next     int
	notes    bool               // some of what is parked now gets a note
	ending   func(key int) bool // whether the present call may end a key
}

var errCrowd = errors.New("ended by the test")

// done returns the callback of a key.
func (c *crowd) done(key int) Callback[int] {
	return func(out Outcome[int]) {
		deadline, parked := c.deadline[key]
		require.True(c.t, parked && out.Key == key && c.ending(key), "%v ended, parked %v until %v", out, parked, deadline)
		delete(c.deadline, key)
	}
}

func (c *crowd) timeout() time.Duration {
	if c.rng.IntN(4) > 0 {
		return time.Minute
	}
	return time.Duration(1+c.rng.IntN(90)) * time.Second
}

// park adds the next key, now and then with something that few entries have.
func (c *crowd) park(add func(key int, done Callback[int], opts ...AddOption) error) {
	timeout := c.timeout()
	opts := []AddOption{Timeout(timeout), Note(c.next)}
	c.next++
	c.deadline[c.next] = c.clock.Now().Add(timeout)
	require.NoError(c.t, add(c.next, c.done(c.next), opts[:1+one(c.notes && c.rng.IntN(4) == 0)]...))
}

// any returns a key that is parked, if there is one.
func (c *crowd) any() int {
	key := 1 + c.rng.IntN(c.next)
	for range c.next {
		if _, parked := c.deadline[key]; parked {
			break
		}
		key = key%c.next + 1
	}
	return key
}

// end makes a call that has to end exactly the keys that match.
func (c *crowd) end(match func(key int) bool, call func() int) {
	want := 0
	for key := range c.deadline {
		if match(key) {
			want++
		}
	}
	left := len(c.deadline) - want
	c.ending = match
	require.Equal(c.t, want, call())
	require.Len(c.t, c.deadline, left)
}

func one(ended bool) int {
	if ended {
		return 1
	}
	return 0
}

// play lets the number of entries swing. add parks a request, and few and many end one or several.
func (c *crowd) play(add, few, many func()) {
	everybody := func() {
		c.end(func(int) bool { return true }, func() int { return c.list.FailAll(nil) })
		c.notes = !c.notes
	}
	for range Sized(60, 4) {
		for goal, patience := c.rng.IntN(1<<(3+c.rng.IntN(7))), 3000; len(c.deadline) != goal && patience > 0; patience-- {
			switch roll := c.rng.IntN(100); {
			case roll == 0:
				c.clock.Advance(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
				now := c.clock.Now()
				c.end(func(key int) bool { return !c.deadline[key].After(now) }, c.list.Sweep)
			case roll == 1 && len(c.deadline) > goal:
				many()
			case roll == 2 && len(c.deadline) > goal:
				everybody()
			case roll < 25 == (len(c.deadline) < goal) && len(c.deadline) > 0:
				few()
			default:
				add()
			}
			if c.rng.IntN(10) == 0 {
				c.look()
			}
		}
	}
	everybody()
	Audit(c.t, c.list)
}

// look compares all that is parked.
func (c *crowd) look() {
	Poison(c.list)
	CheckInvariants(c.t, c.list)
	require.Equal(c.t, len(c.deadline), c.list.Len())
	var parked []Parked[int]
	if c.rng.IntN(2) == 0 {
		parked = c.list.Oldest(math.MaxInt)
	} else {
		parked = slices.Collect(c.list.All())
	}
	keys := map[int]time.Time{}
	for _, p := range parked {
		keys[p.Key] = p.Deadline
	}
	require.Equal(c.t, c.deadline, keys)
}

func newCrowd(t *testing.T) *crowd {
	return &crowd{
		t: t, rng: rand.New(rand.NewPCG(Seed(t), 0)), clock: NewFakeClock(FakeStart),
		deadline: map[int]time.Time{},
	}
}

func TestWaitingList_FewAndMany(t *testing.T) {
	c := newCrowd(t)
	list := New[int](Options{Shards: 1, Clock: c.clock, ManualSweep: true})
	c.list = list
	add := func() {
		c.park(func(key int, done Callback[int], opts ...AddOption) error {
			return list.Add(key, All(1, 2), done, opts...)
		})
	}
	few := func() {
		key := c.any()
		if timeout := c.timeout(); c.rng.IntN(4) == 0 {
			require.True(t, list.Extend(key, timeout))
			c.deadline[key] = c.clock.Now().Add(timeout)
			key = c.any()
		}
		c.end(func(k int) bool { return k == key }, func() int {
			if c.rng.IntN(4) == 0 {
				return one(list.Fail(key, nil))
			}
			list.Ack(key, 1)
			return one(list.Ack(key, 2) == AckDecided)
		})
		require.False(t, list.Has(key))
	}
	many := func() {
		part := 2 + c.rng.IntN(5)
		match := func(key int) bool { return key%part == 0 }
		if c.rng.IntN(2) == 0 {
			c.end(match, func() int { return list.FailFunc(match, errCrowd) })
			return
		}
		for key := 0; key <= c.next; key += part {
			_, err := list.SetQuorum(key, All(1, 2, 3))
			require.NoError(t, err)
		}
		c.end(match, func() int { return list.PeerDown(3, errCrowd) })
		list.PeerUp(3)
	}
	c.play(add, few, many)
}

// Thousands leave while many more stay. The memory of those that have left is not kept for ever.
func TestWaitingList_ThousandsLeaveOfMany(t *testing.T) {
	n, leave := Sized(14_000, 1400), Sized(4_097, 410)
	list := New[int](Options{Shards: 1, ManualSweep: true})
	for key := range n {
		require.NoError(t, list.Add(key, All(1), Ignore))
	}
	for key := range leave {
		require.Equal(t, AckDecided, list.Ack(key*7919%n, 1))
	}
	CheckInvariants(t, list)
	require.Equal(t, n-leave, list.Len())
	for key := range leave {
		require.False(t, list.Has(key*7919%n))
	}
	require.Equal(t, n-leave, list.FailAll(errCrowd))
	Audit(t, list)
}

// Truncate ends what lies behind gaps that the watermark has left.
func TestTruncate_AfterAnAdvance(t *testing.T) {
	list := NewWatermarkList(0, Options{ManualSweep: true})
	for index := range 20 {
		require.NoError(t, list.Add(index+1, Ignore))
	}
	require.Equal(t, 5, list.Advance(5))
	ended, err := list.Truncate(6, nil)
	require.NoError(t, err)
	require.Equal(t, 15, ended)
	Audit(t, list)
}

func TestWatermarkList_FewAndMany(t *testing.T) {
	c := newCrowd(t)
	list := NewWatermarkList(0, Options{Clock: c.clock, ManualSweep: true})
	c.list = list
	add := func() { c.park(list.Add) }
	few := func() {
		to := list.Watermark() + 1 + c.rng.IntN(2)
		c.next = max(c.next, to)
		c.end(func(key int) bool { return key <= to }, func() int { return list.Advance(to) })
	}
	many := func() {
		from := list.Watermark() + 1 + c.rng.IntN(c.next-list.Watermark()+1)
		c.end(func(key int) bool { return key >= from }, func() int {
			ended, err := list.Truncate(from, errCrowd)
			require.NoError(t, err)
			return ended
		})
	}
	c.play(add, few, many)
}
