package rules

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	. "github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit"
)

// An outboxLoop is a goroutine that ranges over Outbox in a synctest bubble. After each batch it
// stalls in the loop's body, until the test calls nextBatch again.
type outboxLoop[M any] struct {
	cancel  context.CancelFunc
	batches chan []M
	resume  chan struct{}
	stalled bool
	ended   chan struct{}
}

// nextBatch returns the next batch, or nil if the loop is waiting for messages or has ended.
func (loop *outboxLoop[M]) nextBatch() []M {
	if loop.stalled {
		loop.resume <- struct{}{}
	}
	synctest.Wait()
	if loop.stalled = len(loop.batches) > 0; !loop.stalled {
		return nil
	}
	return <-loop.batches
}

// drain returns the messages of all the batches that are ready.
func (loop *outboxLoop[M]) drain() (all []M) {
	for batch := loop.nextBatch(); batch != nil; batch = loop.nextBatch() {
		all = append(all, batch...)
	}
	return all
}

func (loop *outboxLoop[M]) hasEnded() bool {
	synctest.Wait()
	return kit.IsClosed(loop.ended)
}

// startOutboxLoop starts a loop over the outbox of peer, and returns once that loop blocks.
func startOutboxLoop[M any, K comparable](t *testing.T, l *WaitingList[K], peer PeerID) *outboxLoop[M] {
	ctx, cancel := context.WithCancel(t.Context())
	loop := &outboxLoop[M]{cancel: cancel, batches: make(chan []M, 1), resume: make(chan struct{}), ended: make(chan struct{})}
	go func() {
		defer close(loop.ended)
		for batch := range Outbox[M](ctx, l, peer) {
			loop.batches <- batch
			select {
			case <-loop.resume:
			case <-ctx.Done():
			}
		}
	}()
	synctest.Wait()
	return loop
}

// startStalledOutboxLoop returns a loop for peer 3 that has no backlog, and is stalled in its body.
func startStalledOutboxLoop[M any, K comparable](t *testing.T, l *WaitingList[K]) *outboxLoop[M] {
	var (
		key K
		m   M
	)
	require.NoError(t, l.Add(key, All(3), kit.Ignore[K], Message(m)))
	loop := startOutboxLoop[M](t, l, 3)
	require.Len(t, loop.nextBatch(), 1)
	l.Ack(key, 3)
	return loop
}

// addMessages adds a request for each key, with the key as its message.
func addMessages[K comparable](t *testing.T, l *WaitingList[K], keys []K, opts ...AddOption) {
	for _, key := range keys {
		require.NoError(t, l.Add(key, kit.MajorityOf3, kit.Ignore[K], append(opts, Message(key))...))
	}
}

// ackByPeers1And2 makes requests that need kit.MajorityOf3 succeed without peer 3.
func ackByPeers1And2[K comparable](l *WaitingList[K], keys ...K) {
	l.AckBatch(keys, 1)
	l.AckBatch(keys, 2)
}

// intsThrough returns the integers in the inclusive range [from, to].
func intsThrough(from, to int) (all []int) {
	for i := from; i <= to; i++ {
		all = append(all, i)
	}
	return all
}

// longOnSettled keeps an ended entry settling for 100 hours, unless all its members respond.
var longOnSettled = OnSettled(100*time.Hour, func(Tally) {})
