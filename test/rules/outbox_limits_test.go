package rules

import (
	"iter"
	"math"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestOutbox_BatchesAreBoundedAndBelongToTheCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		addMessages(t, l, intsThrough(1, 600))
		s := startOutboxLoop[int](t, l, 3)
		addMessages(t, l, intsThrough(601, 1200))
		var batches [][]int
		for batch := s.nextBatch(); batch != nil; batch = s.nextBatch() {
			assert.LessOrEqual(t, len(batch), 256)
			batches = append(batches, batch)
		}
		assert.Equal(t, intsThrough(1, 1200), slices.Concat(batches...))
	})
}

// postSized adds a request of each size. Keys and messages count up from 1.
func postSized(t *testing.T, l *WaitingList[int], sizes ...int) {
	for i, size := range sizes {
		require.NoError(t, l.Add(i+1, kit.MajorityOf3, kit.Ignore[int], SizedMessage(i+1, size)))
	}
}

func TestOutbox_BatchStaysWithinMaxBatchBytes(t *testing.T) {
	const mib = 1 << 20
	for name, opts := range map[string]Options{"start": {}, "queue": {}, "catch-up": {MaxBacklogBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](opts)
				defer l.Close()
				var s *outboxLoop[int]
				if name != "start" {
					s = startStalledOutboxLoop[int](t, l)
				}
				postSized(t, l, mib, mib, 0, 1, 2*mib, mib, mib+1)
				if name == "start" {
					s = startOutboxLoop[int](t, l, 3)
				}
				for _, want := range [][]int{{1, 2, 3}, {4}, {5}, {6}, {7}, nil} {
					assert.Equal(t, want, s.nextBatch())
				}
			})
		})
	}
}

func TestOutbox_FullBacklogSkipsOnlyEntriesThatAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 10
		l := New[int](Options{MaxBacklog: backlog})
		defer l.Close()
		s := startStalledOutboxLoop[int](t, l)
		addMessages(t, l, intsThrough(1, 100))
		addMessages(t, l, []int{101}, longOnSettled)
		ackByPeers1And2(l, append(intsThrough(1, 50), 101)...)
		l.Ack(60, 3) // over another connection
		assert.Equal(t, intsThrough(51, 101), s.drain())

		addMessages(t, l, []int{200})
		require.Len(t, s.nextBatch(), 1)
		for _, key := range intsThrough(201, 300) { // failed messages take no room
			if addMessages(t, l, []int{key}); key <= 300-backlog {
				l.Fail(key, kit.ErrTest)
			}
			ackByPeers1And2(l, key)
		}
		assert.Equal(t, intsThrough(301-backlog, 300), s.drain(), "a backlog that is just full")
	})
}

func TestOutbox_BacklogStaysWithinMaxBacklogBytes(t *testing.T) {
	for name, c := range map[string]struct{ sizes, want []int }{
		"at the limit":         {[]int{4, 6}, []int{1, 2}},
		"beyond it":            {[]int{4, 6, 1}, nil},
		"room for one message": {[]int{100}, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{MaxBacklogBytes: 10})
				defer l.Close()
				s := startStalledOutboxLoop[int](t, l)
				postSized(t, l, c.sizes...)
				ackByPeers1And2(l, 1, 2, 3)
				assert.Equal(t, c.want, s.drain())
			})
		})
	}
}

type bulky [64]byte

// postBulky adds n requests that succeed at once or stay parked, and returns a count of their messages in memory.
func postBulky(t *testing.T, l *WaitingList[int], n int, succeed bool) (inMemory func() int) {
	var messages []weak.Pointer[bulky]
	for key := range n {
		m := new(bulky)
		messages = append(messages, weak.Make(m))
		require.NoError(t, l.Add(key+1, kit.MajorityOf3, kit.Ignore[int], Message(m)))
		if succeed {
			ackByPeers1And2(l, key+1)
		}
	}
	return func() (n int) {
		synctest.Wait()
		runtime.GC()
		for _, m := range messages {
			if m.Value() != nil {
				n++
			}
		}
		return n
	}
}

func TestOutbox_StalledPeerHoldsNoMoreThanTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 16
		l := New[int](Options{MaxBacklog: backlog})
		defer l.Close()
		s := startStalledOutboxLoop[*bulky](t, l)
		inMemory := postBulky(t, l, backlog, true)
		require.Equal(t, backlog, inMemory())
		s.cancel()
		assert.Zero(t, inMemory(), "after the loop")

		s = startStalledOutboxLoop[*bulky](t, l)
		assert.LessOrEqual(t, postBulky(t, l, 1000, true)(), backlog)
		s.cancel()

		inMemory = postBulky(t, l, 1000, false)
		startOutboxLoop[*bulky](t, l, 3)
		ackByPeers1And2(l, intsThrough(1, 1000)...)
		assert.LessOrEqual(t, inMemory(), backlog, "stalled in a catch-up")
	})
}

func TestOutbox_AllocatesOnlyTheBatch(t *testing.T) {
	if quick.UnderRace() {
		t.Skip("the race detector allocates")
	}
	l, m, keys := New[int](Options{Shards: 1}), Message("m"), intsThrough(1, 100)
	defer l.Close()
	next, stop := iter.Pull(Outbox[string](t.Context(), l, 3))
	defer stop()
	round := func() {
		for _, key := range keys {
			_ = l.Add(key, kit.MajorityOf3, kit.Ignore[int], m)
		}
		if batch, _ := next(); len(batch) != len(keys) {
			t.Fatalf("a batch of %d", len(batch))
		}
		ackByPeers1And2(l, keys...)
	}
	round()
	assert.Equal(t, 1.0, testing.AllocsPerRun(100, round))
}

func TestOutbox_SumOfSizesDoesNotOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{MaxBatchBytes: math.MaxInt, MaxBacklogBytes: math.MaxInt})
		defer l.Close()
		s := startStalledOutboxLoop[int](t, l)
		postSized(t, l, math.MaxInt, math.MaxInt)
		assert.Equal(t, []int{1}, s.nextBatch())
		assert.Equal(t, []int{2}, s.nextBatch())
	})
}
