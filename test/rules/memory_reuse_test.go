package rules

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// What is added while a shard that was large shrinks is found, and no memory is left behind.
func TestSlots_OfALargeShardComeAndGo(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	const n = 200
	for key := range n {
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
	}
	for key := range n {
		require.True(t, l.Fail(key, nil))
		if key%20 == 0 {
			require.NoError(t, l.Add(n+key, kit.MajorityOf3, kit.Ignore))
			kit.CheckCounters(t, l)
		}
	}
	require.Equal(t, n/20, l.FailAll(nil))
}

var errCrowd = errors.New("ended by the test")

// Thousands leave while many more stay. The memory of those that have left is not kept for ever.
func TestWaitingList_ThousandsLeaveOfMany(t *testing.T) {
	n, leave := quick.FullOrShort(14_000, 1400), quick.FullOrShort(4_097, 410)
	list := New[int](Options{Shards: 1, ManualSweep: true})
	for key := range n {
		require.NoError(t, list.Add(key, All(1), kit.Ignore))
	}
	for key := range leave {
		require.Equal(t, AckDecided, list.Ack(key*7919%n, 1))
	}
	kit.CheckInvariants(t, list)
	require.Equal(t, n-leave, list.Len())
	for key := range leave {
		require.False(t, list.Has(key*7919%n))
	}
	require.Equal(t, n-leave, list.FailAll(errCrowd))
	kit.CheckCounters(t, list)
}

func TestWaiters_FollowTheirEntryWhenTheShardIsCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 500
		l := New[int](Options{Shards: 1})
		for key := range last + 1 {
			require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore))
		}
		var outs kit.Recorder[int]
		var session Session
		require.NoError(t, l.Join(last, outs.Record, InSession(&session)))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			out, _ := l.Wait(ctx, last, kit.MajorityOf3, nil, OrJoin())
			outs.Record(out)
		}()
		synctest.Wait()
		require.Equal(t, last, l.FailFunc(func(key int) bool { return key < last }, nil))

		cancel()
		synctest.Wait()
		require.Equal(t, 1, session.End(nil))
		require.Equal(t, []int{last, last}, outs.Keys())
		require.Equal(t, 1, l.FailAll(nil))
		kit.CheckCounters(t, l)
	})
}

// A model of the slots: whatever is added and ended in whatever order, each entry
// keeps its own answers, deadline and session.
func TestSlots_EntriesKeepTheirOwnWhileOthersComeAndGo(t *testing.T) {
	type want struct {
		acked    int
		deadline time.Time
		session  int
	}
	dice := rand.New(rand.NewPCG(kit.Seed(t), 0))
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, ManualSweep: true, Shards: 1})
	var sessions [3]Session
	model := map[int]want{}
	rule := AtLeast(4, 1, 2, 3, 4)
	for range quick.FullOrShort(20_000, 50) {
		key := dice.IntN(200)
		w, parked := model[key]
		switch op := dice.IntN(10); {
		case op < 5 && !parked:
			timeout := time.Duration(1 + dice.IntN(1000))
			w = want{deadline: clock.Now().Add(timeout), session: dice.IntN(4)}
			opts := []AddOption{Timeout(timeout)}
			if w.session < 3 {
				opts = append(opts, InSession(&sessions[w.session]))
			}
			require.NoError(t, l.Add(key, rule, kit.Ignore, opts...))
			model[key] = w
		case op < 5:
			require.ErrorIs(t, l.Add(key, rule, kit.Ignore), ErrDuplicateKey)
		case op < 8 && parked:
			w.acked++
			model[key] = w
			got := l.AckWith(key, PeerID(w.acked), w.acked)
			if w.acked < 4 {
				require.Equal(t, AckCounted, got)
				break
			}
			require.Equal(t, AckDecided, got)
			delete(model, key)
		case op < 9:
			require.Equal(t, parked, l.Fail(key, nil))
			delete(model, key)
		default:
			clock.Advance(time.Duration(dice.IntN(50)))
			due := 0
			for key, w := range model {
				if !w.deadline.After(clock.Now()) {
					due++
					delete(model, key)
				}
			}
			require.Equal(t, due, l.Sweep())
		}
	}
	held := [4]int{}
	for p := range l.All() {
		w := model[p.Key]
		require.True(t, p.Deadline.Equal(w.deadline))
		require.Len(t, slices.Collect(p.Tally.Acked()), w.acked)
		held[w.session]++
	}
	require.Equal(t, len(model), l.Len())
	for i := range sessions {
		require.Equal(t, held[i], sessions[i].Len())
		require.Equal(t, held[i], sessions[i].End(nil))
	}
	require.Equal(t, held[3], l.Len())
	kit.CheckCounters(t, l)
}

// crowd is a list with one shard beside a map that must say the same. The number of entries swings between none and
// hundreds, because a shard keeps few of them in another way than many.
type crowd struct {
	t        *testing.T
	rng      *rand.Rand
	clock    *FakeClock
	list     kit.List[int]
	deadline map[int]time.Time // by key, of what is parked
	next     int
	notes    bool               // some of what is parked now gets a note
	ending   func(key int) bool // whether the present call may end a key
}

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
	for range quick.FullOrShort(60, 4) {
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
		many() // the random steps of a quick run may never call it
		c.look()
	}
	everybody()
	kit.CheckCounters(c.t, c.list)
}

// look compares all that is parked.
func (c *crowd) look() {
	kit.PoisonFreeMemory(c.list)
	kit.CheckInvariants(c.t, c.list)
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
		t: t, rng: rand.New(rand.NewPCG(kit.Seed(t), 0)), clock: NewFakeClock(kit.StartTime),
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
	useFailFunc := false // alternates with PeerDown
	many := func() {
		useFailFunc = !useFailFunc
		part := 2 + c.rng.IntN(5)
		match := func(key int) bool { return key%part == 0 }
		if useFailFunc {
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

// One goroutine ends an entry, whose slot is filled by a second entry, whose old
// slot a third one takes, while others hold references to each of them.
func TestSlots_AnOlderReferenceToARecycledOneReachesNobody(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	const a, b, c, d = 0, 1, 2, 3
	var ends [4]atomic.Uint32
	note := func(i int) Callback[int] {
		return func(out Outcome[int]) {
			if !ends[i].CompareAndSwap(0, uint32(out.End)) {
				t.Error("called twice")
			}
			if out.Key != i {
				t.Error("called for another entry's key")
			}
		}
	}
	var sessionA, sessionB *Session
	kit.Race(kit.Rounds(50_000), func() {
		for i := range ends {
			ends[i].Store(0)
		}
		sessionA, sessionB = new(Session), new(Session)
		require.NoError(t, l.Add(a, Majority(1), note(0), InSession(sessionA)))
		require.NoError(t, l.Add(b, Majority(1), note(1), InSession(sessionB)))
		require.NoError(t, l.Add(c, kit.MajorityOf3, note(2)))
	}, func() {
		require.Contains(t, []End{EndReached, EndSession}, End(ends[0].Load()))
		require.Contains(t, []End{EndReached, EndSession}, End(ends[1].Load()))
		require.Zero(t, ends[2].Load(), "c is a bystander")
		require.Zero(t, ends[3].Load(), "d too")
		require.Equal(t, AckCounted, l.Ack(c, 1), "nobody has answered it by mistake")
		require.Equal(t, AckCounted, l.Ack(d, 1))
		require.Equal(t, 2, l.FailAll(nil))
	},
		func() { l.Ack(a, 1); l.Ack(b, 1) },
		func() { sessionA.End(nil) },
		func() { sessionB.End(nil); assert.NoError(t, l.Add(d, kit.MajorityOf3, note(3))) },
	)
	kit.CheckCounters(t, l)
}
