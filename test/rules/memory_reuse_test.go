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

func TestAdd_LosesNoEntryWhileTheListReleasesMemory(t *testing.T) {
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

var errEndedInBulk = errors.New("ended by the test")

func TestAck_InShuffledKeyOrderRemovesExactlyTheAckedEntries(t *testing.T) {
	n, acked := quick.FullOrShort(14_000, 1400), quick.FullOrShort(4_097, 410)
	list := New[int](Options{Shards: 1, ManualSweep: true})
	for key := range n {
		require.NoError(t, list.Add(key, All(1), kit.Ignore))
	}
	for key := range acked {
		require.Equal(t, AckDecided, list.Ack(key*7919%n, 1))
	}
	kit.CheckInvariants(t, list)
	require.Equal(t, n-acked, list.Len())
	for key := range acked {
		require.False(t, list.Has(key*7919%n))
	}
	require.Equal(t, n-acked, list.FailAll(errEndedInBulk))
	kit.CheckCounters(t, list)
}

// Ending all the other entries makes the shard compact its storage, which moves the last entry.
func TestJoin_RequestCanStillLeaveAfterItsEntryMovesInMemory(t *testing.T) {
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

// Entries are added and ended at random, so they reuse each other's memory. Each entry must keep
// its own acks, deadline and session, which a map records for comparison.
func TestWaitingList_EntriesKeepTheirStateWhileMemoryIsReused(t *testing.T) {
	type want struct {
		acked    int
		deadline time.Time
		session  int
	}
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	clock := NewFakeClock(kit.StartTime)
	l := New[int](Options{Clock: clock, ManualSweep: true, Shards: 1})
	var sessions [3]Session
	model := map[int]want{}
	quorum := AtLeast(4, 1, 2, 3, 4)
	for range quick.FullOrShort(20_000, 50) {
		key := random.IntN(200)
		w, parked := model[key]
		switch op := random.IntN(10); {
		case op < 5 && !parked:
			timeout := time.Duration(1 + random.IntN(1000))
			w = want{deadline: clock.Now().Add(timeout), session: random.IntN(4)}
			opts := []AddOption{Timeout(timeout)}
			if w.session < 3 {
				opts = append(opts, InSession(&sessions[w.session]))
			}
			require.NoError(t, l.Add(key, quorum, kit.Ignore, opts...))
			model[key] = w
		case op < 5:
			require.ErrorIs(t, l.Add(key, quorum, kit.Ignore), ErrDuplicateKey)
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
			clock.Advance(time.Duration(random.IntN(50)))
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
	perSession := [4]int{}
	for p := range l.All() {
		w := model[p.Key]
		require.True(t, p.Deadline.Equal(w.deadline))
		require.Len(t, slices.Collect(p.Tally.Acked()), w.acked)
		perSession[w.session]++
	}
	require.Equal(t, len(model), l.Len())
	for i := range sessions {
		require.Equal(t, perSession[i], sessions[i].Len())
		require.Equal(t, perSession[i], sessions[i].End(nil))
	}
	require.Equal(t, perSession[3], l.Len())
	kit.CheckCounters(t, l)
}

// A churnModel compares a list of one shard with a map of the entries that should be parked. The
// number of entries swings between zero and several hundred, so that the shard repeatedly allocates
// and frees storage.
type churnModel struct {
	t        *testing.T
	rng      *rand.Rand
	clock    *FakeClock
	list     kit.List[int]
	deadline map[int]time.Time // the deadline of each parked key
	next     int
	notes    bool               // whether some of the new entries get a Note
	mayEnd   func(key int) bool // whether the current call may end key
}

// done returns a callback that checks that key is expected to end, and removes key from the model.
func (c *churnModel) done(key int) Callback[int] {
	return func(out Outcome[int]) {
		deadline, parked := c.deadline[key]
		require.True(c.t, parked && out.Key == key && c.mayEnd(key),
			"unexpected outcome %v; in the model, parked is %v and the deadline is %v", out, parked, deadline)
		delete(c.deadline, key)
	}
}

func (c *churnModel) timeout() time.Duration {
	if c.rng.IntN(4) > 0 {
		return time.Minute
	}
	return time.Duration(1+c.rng.IntN(90)) * time.Second
}

// park adds the next key to the list and to the model, sometimes with a Note.
func (c *churnModel) park(add func(key int, done Callback[int], opts ...AddOption) error) {
	timeout := c.timeout()
	opts := []AddOption{Timeout(timeout), Note(c.next)}
	c.next++
	c.deadline[c.next] = c.clock.Now().Add(timeout)
	require.NoError(c.t, add(c.next, c.done(c.next), opts[:1+oneIf(c.notes && c.rng.IntN(4) == 0)]...))
}

// randomParkedKey returns a key that is parked, if there is one.
func (c *churnModel) randomParkedKey() int {
	key := 1 + c.rng.IntN(c.next)
	for range c.next {
		if _, parked := c.deadline[key]; parked {
			break
		}
		key = key%c.next + 1
	}
	return key
}

// end checks that call ends exactly the keys that match, and that call returns their number.
func (c *churnModel) end(match func(key int) bool, call func() int) {
	want := 0
	for key := range c.deadline {
		if match(key) {
			want++
		}
	}
	left := len(c.deadline) - want
	c.mayEnd = match
	require.Equal(c.t, want, call())
	require.Len(c.t, c.deadline, left)
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// run repeatedly grows or shrinks the list to a random size. add must park one request, endFew must
// end at most two requests, and endMany must end requests in bulk.
func (c *churnModel) run(add, endFew, endMany func()) {
	endAll := func() {
		c.end(func(int) bool { return true }, func() int { return c.list.FailAll(nil) })
		c.notes = !c.notes
	}
	for range quick.FullOrShort(60, 4) {
		for goal, stepsLeft := c.rng.IntN(1<<(3+c.rng.IntN(7))), 3000; len(c.deadline) != goal && stepsLeft > 0; stepsLeft-- {
			switch roll := c.rng.IntN(100); {
			case roll == 0:
				c.clock.Advance(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
				now := c.clock.Now()
				c.end(func(key int) bool { return !c.deadline[key].After(now) }, c.list.Sweep)
			case roll == 1 && len(c.deadline) > goal:
				endMany()
			case roll == 2 && len(c.deadline) > goal:
				endAll()
			case roll < 25 == (len(c.deadline) < goal) && len(c.deadline) > 0:
				endFew()
			default:
				add()
			}
			if c.rng.IntN(10) == 0 {
				c.checkParked()
			}
		}
		endMany() // The random steps of a quick run may never call endMany.
		c.checkParked()
	}
	endAll()
	kit.CheckCounters(c.t, c.list)
}

// checkParked checks that the list and the model have the same keys and deadlines.
func (c *churnModel) checkParked() {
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

func newChurnModel(t *testing.T) *churnModel {
	return &churnModel{
		t: t, rng: rand.New(rand.NewPCG(kit.Seed(t), 0)), clock: NewFakeClock(kit.StartTime),
		deadline: map[int]time.Time{},
	}
}

func TestWaitingList_HoldsTheRightEntriesAsRandomCallsGrowAndShrinkIt(t *testing.T) {
	c := newChurnModel(t)
	list := New[int](Options{Shards: 1, Clock: c.clock, ManualSweep: true})
	c.list = list
	add := func() {
		c.park(func(key int, done Callback[int], opts ...AddOption) error {
			return list.Add(key, All(1, 2), done, opts...)
		})
	}
	endFew := func() {
		key := c.randomParkedKey()
		if timeout := c.timeout(); c.rng.IntN(4) == 0 {
			require.True(t, list.Extend(key, timeout))
			c.deadline[key] = c.clock.Now().Add(timeout)
			key = c.randomParkedKey()
		}
		c.end(func(k int) bool { return k == key }, func() int {
			if c.rng.IntN(4) == 0 {
				return oneIf(list.Fail(key, nil))
			}
			list.Ack(key, 1)
			return oneIf(list.Ack(key, 2) == AckDecided)
		})
		require.False(t, list.Has(key))
	}
	useFailFunc := false // endMany alternates between FailFunc and PeerDown.
	endMany := func() {
		useFailFunc = !useFailFunc
		stride := 2 + c.rng.IntN(5)
		match := func(key int) bool { return key%stride == 0 }
		if useFailFunc {
			c.end(match, func() int { return list.FailFunc(match, errEndedInBulk) })
			return
		}
		for key := 0; key <= c.next; key += stride {
			_, err := list.SetQuorum(key, All(1, 2, 3))
			require.NoError(t, err)
		}
		c.end(match, func() int { return list.PeerDown(3, errEndedInBulk) })
		list.PeerUp(3)
	}
	c.run(add, endFew, endMany)
}

func TestWatermarkList_HoldsTheRightEntriesAsRandomCallsGrowAndShrinkIt(t *testing.T) {
	c := newChurnModel(t)
	list := NewWatermarkList(0, Options{Clock: c.clock, ManualSweep: true})
	c.list = list
	add := func() { c.park(list.Add) }
	endFew := func() {
		to := list.Watermark() + 1 + c.rng.IntN(2)
		c.next = max(c.next, to)
		c.end(func(key int) bool { return key <= to }, func() int { return list.Advance(to) })
	}
	endMany := func() {
		from := list.Watermark() + 1 + c.rng.IntN(c.next-list.Watermark()+1)
		c.end(func(key int) bool { return key >= from }, func() int {
			ended, err := list.Truncate(from, errEndedInBulk)
			require.NoError(t, err)
			return ended
		})
	}
	c.run(add, endFew, endMany)
}

// Acks end the entries a and b while Session.End still refers to them. The entries c and d may
// reuse the memory of a and b, and must not be ended or acked in their place.
func TestSession_EndDoesNotAffectAnEntryThatReusesMemory(t *testing.T) {
	l := New[int](Options{ManualSweep: true, Shards: 1})
	const a, b, c, d = 0, 1, 2, 3
	var ends [4]atomic.Uint32
	recordEnd := func(i int) Callback[int] {
		return func(out Outcome[int]) {
			if !ends[i].CompareAndSwap(0, uint32(out.End)) {
				t.Error("the callback ran twice")
			}
			if out.Key != i {
				t.Error("the callback received the outcome of another key")
			}
		}
	}
	var sessionA, sessionB *Session
	kit.Race(kit.Rounds(50_000), func() {
		for i := range ends {
			ends[i].Store(0)
		}
		sessionA, sessionB = new(Session), new(Session)
		require.NoError(t, l.Add(a, Majority(1), recordEnd(0), InSession(sessionA)))
		require.NoError(t, l.Add(b, Majority(1), recordEnd(1), InSession(sessionB)))
		require.NoError(t, l.Add(c, kit.MajorityOf3, recordEnd(2)))
	}, func() {
		require.Contains(t, []End{EndReached, EndSession}, End(ends[0].Load()))
		require.Contains(t, []End{EndReached, EndSession}, End(ends[1].Load()))
		require.Zero(t, ends[2].Load(), "entry c must stay parked")
		require.Zero(t, ends[3].Load(), "entry d must stay parked")
		require.Equal(t, AckCounted, l.Ack(c, 1), "entry c must not have counted an ack for another key")
		require.Equal(t, AckCounted, l.Ack(d, 1))
		require.Equal(t, 2, l.FailAll(nil))
	},
		func() { l.Ack(a, 1); l.Ack(b, 1) },
		func() { sessionA.End(nil) },
		func() { sessionB.End(nil); assert.NoError(t, l.Add(d, kit.MajorityOf3, recordEnd(3))) },
	)
	kit.CheckCounters(t, l)
}
