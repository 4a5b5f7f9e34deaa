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
		loop := startOutboxLoop[int](t, l, 3)
		addMessages(t, l, intsThrough(601, 1200))
		var batches [][]int
		for batch := loop.nextBatch(); batch != nil; batch = loop.nextBatch() {
			assert.LessOrEqual(t, len(batch), 256)
			batches = append(batches, batch)
		}
		assert.Equal(t, intsThrough(1, 1200), slices.Concat(batches...))
	})
}

// addSizedMessages adds a request for each size. Keys and messages count up from 1.
func addSizedMessages(t *testing.T, l *WaitingList[int], sizes ...int) {
	for i, size := range sizes {
		require.NoError(t, l.Add(i+1, kit.MajorityOf3, kit.Ignore[int], SizedMessage(i+1, size)))
	}
}

func TestOutbox_BatchStaysWithinMaxBatchBytes(t *testing.T) {
	const mib = 1 << 20
	for name, opts := range map[string]Options{"new loop": {}, "backlog": {}, "backlog overflow": {MaxBacklogBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](opts)
				defer l.Close()
				var loop *outboxLoop[int]
				if name != "new loop" {
					loop = startStalledOutboxLoop[int](t, l)
				}
				addSizedMessages(t, l, mib, mib, 0, 1, 2*mib, mib, mib+1)
				if name == "new loop" {
					loop = startOutboxLoop[int](t, l, 3)
				}
				for _, want := range [][]int{{1, 2, 3}, {4}, {5}, {6}, {7}, nil} {
					assert.Equal(t, want, loop.nextBatch())
				}
			})
		})
	}
}

func TestOutbox_BeyondMaxBacklogSkipsOnlyMessagesWhoseEntriesAreGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 10
		l := New[int](Options{MaxBacklog: backlog})
		defer l.Close()
		loop := startStalledOutboxLoop[int](t, l)
		addMessages(t, l, intsThrough(1, 100))
		addMessages(t, l, []int{101}, longOnSettled)
		ackByPeers1And2(l, append(intsThrough(1, 50), 101)...)
		l.Ack(60, 3) // An ack over another connection must not make this loop skip the message.
		assert.Equal(t, intsThrough(51, 101), loop.drain())

		addMessages(t, l, []int{200})
		require.Len(t, loop.nextBatch(), 1)
		// The messages of failed requests do not count toward MaxBacklog.
		for _, key := range intsThrough(201, 300) {
			if addMessages(t, l, []int{key}); key <= 300-backlog {
				l.Fail(key, kit.ErrTest)
			}
			ackByPeers1And2(l, key)
		}
		assert.Equal(t, intsThrough(301-backlog, 300), loop.drain(),
			"a backlog of exactly MaxBacklog messages must be kept")
	})
}

func TestOutbox_BacklogStaysWithinMaxBacklogBytes(t *testing.T) {
	for name, c := range map[string]struct{ sizes, want []int }{
		"at the limit":         {[]int{4, 6}, []int{1, 2}},
		"over the limit":       {[]int{4, 6, 1}, nil},
		"room for one message": {[]int{100}, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := New[int](Options{MaxBacklogBytes: 10})
				defer l.Close()
				loop := startStalledOutboxLoop[int](t, l)
				addSizedMessages(t, l, c.sizes...)
				ackByPeers1And2(l, 1, 2, 3)
				assert.Equal(t, c.want, loop.drain())
			})
		})
	}
}

type trackedMessage [64]byte

// addTrackedMessages adds n requests, which either succeed immediately or stay parked. It returns a
// function that counts how many of their messages are still in memory.
func addTrackedMessages(t *testing.T, l *WaitingList[int], n int, succeed bool) (inMemory func() int) {
	var messages []weak.Pointer[trackedMessage]
	for key := range n {
		m := new(trackedMessage)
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

func TestOutbox_StalledLoopKeepsAtMostMaxBacklogMessagesInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 16
		l := New[int](Options{MaxBacklog: backlog})
		defer l.Close()
		loop := startStalledOutboxLoop[*trackedMessage](t, l)
		inMemory := addTrackedMessages(t, l, backlog, true)
		require.Equal(t, backlog, inMemory())
		loop.cancel()
		assert.Zero(t, inMemory(), "the backlog must be released when the loop ends")

		loop = startStalledOutboxLoop[*trackedMessage](t, l)
		assert.LessOrEqual(t, addTrackedMessages(t, l, 1000, true)(), backlog)
		loop.cancel()

		inMemory = addTrackedMessages(t, l, 1000, false)
		startOutboxLoop[*trackedMessage](t, l, 3)
		ackByPeers1And2(l, intsThrough(1, 1000)...)
		assert.LessOrEqual(t, inMemory(), backlog,
			"the limit must also apply to messages that were added before the loop started")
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
			t.Fatalf("the batch is incomplete: it has %d messages", len(batch))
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
		loop := startStalledOutboxLoop[int](t, l)
		addSizedMessages(t, l, math.MaxInt, math.MaxInt)
		assert.Equal(t, []int{1}, loop.nextBatch())
		assert.Equal(t, []int{2}, loop.nextBatch())
	})
}
