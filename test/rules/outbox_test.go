package rules

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

func TestOutbox_YieldsOutstandingMessagesAndThenNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[string](Options{})
		defer l.Close()
		addMessages(t, l, []string{"outstanding", "acked", "nacked", "ended"})
		addMessages(t, l, []string{"settling"}, longOnSettled)
		addMessages(t, l, []string{"retained"}, Retain(time.Hour))
		l.Ack("acked", 3)
		l.Nack("nacked", 3, kit.ErrTest)
		ackByPeers1And2(l, "ended", "settling", "retained")
		loop := startOutboxLoop[string](t, l, 3)
		assert.Equal(t, []string{"outstanding", "settling"}, loop.drain())

		require.NoError(t, l.Add("for others", kit.MajorityOfOthers, kit.Ignore[string], Message("for others")))
		require.NoError(t, l.Add("no message", kit.MajorityOf3, kit.Ignore[string]))
		require.Error(t, l.Add("outstanding", kit.MajorityOf3, kit.Ignore[string], Message("rejected")))
		_, err := l.AddOrJoin("outstanding", kit.MajorityOf3, kit.Ignore[string], Message("joined"))
		require.NoError(t, err)
		assert.Nil(t, loop.nextBatch())

		addMessages(t, l, []string{"new"})
		assert.Equal(t, []string{"new"}, loop.nextBatch(), "Outbox must not wait for a batch to fill")
	})
}

func TestOutbox_SkipsFailedRequests(t *testing.T) {
	for _, ending := range kit.Endings {
		for name, opt := range map[string]AddOption{"removed": {}, "settling": longOnSettled} {
			t.Run(ending.Name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := kit.NewKeyedFixture(Options{})
					loop := startStalledOutboxLoop[string](t, f.WaitingList)
					addMessages(t, f.WaitingList, []string{"w"}, opt, InSession(f.Session), Timeout(time.Hour))
					ending.Run(f, "w")
					if ending.End <= EndCompleted {
						assert.Equal(t, []string{"w"}, loop.drain(),
							"a slower peer must still receive a request that has succeeded")
					} else {
						assert.Empty(t, loop.drain())
						assert.Empty(t, startOutboxLoop[string](t, f.WaitingList, 3).drain(),
							"a new loop must also skip the failed request")
					}
				})
			})
		}
	}
}

func TestOutbox_SkipsRequestsThatFailWhileANewLoopCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{MaxBacklog: 2})
		defer l.Close()
		addMessages(t, l, intsThrough(1, 4))
		addMessages(t, l, intsThrough(5, 6), longOnSettled)
		loop := startOutboxLoop[int](t, l, 3)
		require.Equal(t, []int{1, 2}, loop.nextBatch())
		l.Fail(3, kit.ErrTest)
		l.Fail(5, kit.ErrTest)
		require.NoError(t, l.Add(3, kit.MajorityOf3, kit.Ignore[int], Message(33)))
		assert.Equal(t, []int{4, 6, 33}, loop.drain())
	})
}

func TestOutbox_SkipsAWaitWhoseSendFailedOrContextEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		loop := startStalledOutboxLoop[int](t, l)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.Wait(ctx, 1, kit.MajorityOf3, func() error { return kit.ErrTest }, Message(1))
		require.ErrorIs(t, err, kit.ErrTest)
		_, err = l.Wait(ctx, 2, kit.MajorityOf3, nil, Message(2))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Empty(t, loop.drain())
	})
}

func TestOutbox_YieldsARetainedEntryAfterItsSessionEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, client := New[int](Options{}), new(Session)
		defer l.Close()
		loop := startStalledOutboxLoop[int](t, l)
		addMessages(t, l, []int{1}, InSession(client), Retain(time.Hour))
		client.End(kit.ErrTest)
		assert.Equal(t, []int{1}, loop.drain())
	})
}

func TestOutbox_SkipsARequestThatFailsAfterSetQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		loop := startStalledOutboxLoop[int](t, l)
		addMessages(t, l, []int{1, 2})
		for key := range 2 {
			_, err := l.SetQuorum(key+1, Majority(1, 2, 4))
			require.NoError(t, err)
		}
		l.Fail(1, kit.ErrTest)
		assert.Equal(t, []int{2}, loop.drain())
		assert.Equal(t, []int{2}, startOutboxLoop[int](t, l, 4).drain(),
			"the new member must receive only the parked request")
	})
}

func TestOutbox_LoopsAreIndependentAndOutlastPeerDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		defer l.Close()
		stalled, loop := startStalledOutboxLoop[int](t, l), startOutboxLoop[int](t, l, 3)
		l.PeerDown(3, kit.ErrTest)
		addMessages(t, l, []int{1})
		assert.Equal(t, []int{1}, loop.drain())
		stalled.cancel()
		require.True(t, stalled.hasEnded())
		addMessages(t, l, []int{2})
		assert.Equal(t, []int{2}, loop.drain())
	})
}

func TestOutbox_YieldsNothingOnceItsContextHasEnded(t *testing.T) {
	l := New[int](Options{MaxBacklog: 1})
	defer l.Close()
	addMessages(t, l, []int{1, 2})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	loop := Outbox[int](ctx, l, 3)
	var got []int
	for batch := range loop {
		got = append(got, batch...)
		cancel()
	}
	assert.Equal(t, []int{1}, got)
	assert.Empty(t, slices.Collect(loop))
}

func TestOutbox_EndsAfterShutdownOnceItsBacklogIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New[int](Options{})
		slow, prompt := startStalledOutboxLoop[int](t, l), startOutboxLoop[int](t, l, 2)
		addMessages(t, l, []int{1})
		go func() { assert.NoError(t, l.Shutdown(t.Context())) }()
		require.Equal(t, []int{1}, prompt.drain())
		require.False(t, prompt.hasEnded(), "the connection must stay open for the ack")

		ackByPeers1And2(l, 1)
		assert.True(t, prompt.hasEnded())
		assert.True(t, kit.IsClosed(l.Done()), "Done must not wait for an Outbox loop")
		assert.Equal(t, []int{1}, slow.drain())
		assert.True(t, slow.hasEnded())
		assert.True(t, startOutboxLoop[int](t, l, 3).hasEnded())
	})
}

// A hookedContext calls onDone from its Done method, which Outbox calls just before it blocks.
type hookedContext struct {
	context.Context
	onDone func()
}

func (c hookedContext) Done() <-chan struct{} { c.onDone(); return c.Context.Done() }

func TestOutbox_YieldsAMessageThatArrivesRightBeforeTheShutdown(t *testing.T) {
	for range 64 { // Repeat, because select chooses at random among the ready channels.
		l := New[int](Options{Shards: 1})
		ctx := hookedContext{t.Context(), sync.OnceFunc(func() {
			addMessages(t, l, []int{1})
			ackByPeers1And2(l, 1)
			require.NoError(t, l.Close())
		})}
		require.Equal(t, [][]int{{1}}, slices.Collect(Outbox[int](ctx, l, 3)))
	}
}

// Close fails the requests one after another. A loop that was canceled first may stop at any point,
// but must not skip a failed message and then yield a later one.
func TestOutbox_SkipsNoMessageIfCanceledBeforeClose(t *testing.T) {
	for range kit.Rounds(500) {
		l := New[int](Options{MaxBacklog: 8, Timeout: Forever})
		addMessages(t, l, intsThrough(1, 200))
		ctx, cancel := context.WithCancel(t.Context())
		var (
			closer sync.WaitGroup
			got    []int
		)
		for batch := range Outbox[int](ctx, l, 3) {
			if got = append(got, batch...); len(got) == len(batch) {
				closer.Go(func() { cancel(); assert.NoError(t, l.Close()) })
			}
			runtime.Gosched()
		}
		closer.Wait()
		cancel()
		require.Equal(t, intsThrough(1, len(got)), got)
	}
}

func TestOutbox_MessageOfAnotherTypePanicsAndLeavesTheListUsable(t *testing.T) {
	l := New[int](Options{})
	defer l.Close()
	require.NoError(t, l.Add(1, kit.MajorityOf3, kit.Ignore[int], Message(nil)))
	addMessages(t, l, []int{2})
	assert.PanicsWithValue(t, "waitlist: Outbox: a message is <nil>, not int", func() { _ = slices.Collect(Outbox[int](t.Context(), l, 3)) })
	assert.PanicsWithValue(t, "waitlist: Outbox: a message is int, not error", func() { _ = slices.Collect(Outbox[error](t.Context(), l, 3)) })
	addMessages(t, l, []int{3})
	for batch := range Outbox[any](t.Context(), l, 3) {
		assert.Equal(t, []any{nil, 2, 3}, batch)
		break
	}
}

// Loops start, and their backlogs overflow, while several goroutines add requests. No request ends,
// so each loop must yield every message.
func TestOutbox_AllLoopsYieldConcurrentAddsOnceAndInTheSameOrder(t *testing.T) {
	const adders, each = 3, 100
	for round := range kit.Rounds(300) {
		l := New[int](Options{MaxBacklog: 1 << (round % 10), Shards: 4, Timeout: Forever})
		var (
			wg  sync.WaitGroup
			got [3][]int
		)
		for i := range adders {
			wg.Go(func() {
				for _, key := range intsThrough(i*each, i*each+each-1) {
					assert.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore[int], Message(key)))
					runtime.Gosched()
				}
			})
			wg.Go(func() {
				for batch := range Outbox[int](t.Context(), l, PeerID(i+1)) {
					if got[i] = append(got[i], batch...); len(got[i]) >= adders*each {
						break
					}
				}
			})
		}
		wg.Wait()
		want := outstandingKeys(l, 1)
		require.Len(t, want, adders*each)
		require.Equal(t, [3][]int{want, want, want}, got)
		require.NoError(t, l.Close())
	}
}
