package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist/internal/link"
)

// Local returns a dial function for the node's own replica. Give it to [Peers.Start] or [Run], and
// that replica has the same limits, log and health as the remote ones. A request then waits for
// the local disk only if its quorum needs it.
//
// store is called with batches of messages, in order, and a Run never makes two calls at once.
// Before store returns nil, it must call Ack, AckWith or Nack for every message of the batch. It
// may sync once for the whole batch, and may keep the batch.
//
// All peers share the messages, so store must not change anything that a message points to.
//
// Like any replica, the local one can get a successful write late or never. A pause of the
// disk or a burst can cost it writes that a remote replica gets. To read your writes from the local
// store alone, write with the quorum AllOf(All(self), q).
//
// An error from store means that the replica does not work for now, and is handled as a broken
// connection: Run logs it, backs off, and resends the requests that are still parked or settling.
// If one message is at fault, nack that message instead of returning an error. After an error the
// message would be resent, and would block all later ones. A panic in store is not recovered.
//
// Each dial first calls store with an empty batch, and fails if that call does. A store can check
// its disk there, so that [Peers.Ready] does not count a replica whose disk has failed.
//
// The context of store ends when the Run is canceled, or when the call has taken longer than
// [Options].Timeout, even if it has acked messages along the way. store must then return, because
// Run waits for it. If store cannot return, for example from File.Sync, Run logs one warning, and
// the replica does not work until store has returned.
//
// Batches start at one message, and grow only while calls are short compared with Timeout. A store
// that is slow but steady is therefore not taken for hung. If you lower Timeout, keep it at ten
// times the time of a sync or more, or batches may not grow. Each batch is sized by the time of the
// previous one. If some messages cost far more than others, set MaxInFlight to a number of the
// costly ones that store can process within Timeout. The list's MaxBatchBytes does not limit a
// batch.
//
// Messages that wait for store count as in flight, like those in the buffers of a socket. Without
// [Options].MaxInFlight or Deadline, several thousand of them can wait, whatever their size. A
// message can wait for one call of store before its own, so keep a sync below a quarter of
// Deadline.
//
// Local panics if store is nil.
func Local[M any](store func(ctx context.Context, batch []M) error) func(context.Context) (Conn[M], error) {
	if store == nil {
		panic("pipeline: store is nil")
	}
	return func(ctx context.Context) (Conn[M], error) {
		if err := store(ctx, nil); err != nil {
			return Conn[M]{}, fmt.Errorf("store: %w", err)
		}
		c := newLocalConn(ctx, store)
		return Conn[M]{Send: c.send, Recv: c.storeNext, Close: c.close}, nil
	}
}

// optionsKey is the key under which the context of a dial has the Options of its Run.
type optionsKey struct{}

const (
	maxGrowth = 4 // from one batch to the next, since its messages may cost more

	// maxExtraBudgets is how far a call of store may be expected to exceed its budget, if messages
	// have become more costly. A budget is at most a quarter of Timeout.
	maxExtraBudgets = 2.5

	// The limits of a localConn whose Run has no MaxInFlight.
	defaultLocalQueue = 8192
	defaultLocalBatch = 1024
)

// localConn is a connection to the local replica. Send appends to a queue, which plays the part of
// a socket's buffers, and Recv passes the next batch of that queue to store.
type localConn[M any] struct {
	// Immutable.
	ctx      context.Context
	cancel   context.CancelFunc
	store    func(context.Context, []M) error
	capacity int // Send blocks while the queue has this many messages
	maxBatch int
	budget   time.Duration // for one call of store
	paced    bool          // the Run has a Deadline

	// Used only by Recv.
	batchSize int           // the limit for the next batch
	quickest  time.Duration // of all calls of store

	mu      sync.Mutex
	changed sync.Cond // the queue has changed, or ctx has ended
	queue   []M
}

func newLocalConn[M any](ctx context.Context, store func(context.Context, []M) error) *localConn[M] {
	opts, _ := ctx.Value(optionsKey{}).(Options)
	c := &localConn[M]{store: store, capacity: defaultLocalQueue, maxBatch: defaultLocalBatch, batchSize: 1, quickest: math.MaxInt64}
	if opts.MaxInFlight > 0 {
		// Half of the window stays free for new messages. Otherwise those would wait in the list
		// for one whole call, and then for their own.
		c.capacity, c.maxBatch = opts.MaxInFlight, opts.MaxInFlight/2
	}
	c.budget = min(cmp.Or(opts.Timeout, link.MuteAfter), link.MuteAfter) / 4
	c.paced = opts.paced()
	c.changed.L = &c.mu
	c.ctx, c.cancel = context.WithCancel(ctx)
	context.AfterFunc(c.ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changed.Broadcast()
	})
	return c
}

func (c *localConn[M]) close() error {
	c.cancel()
	return nil
}

func (c *localConn[M]) send(batch []M) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) >= c.capacity && c.ctx.Err() == nil {
		c.changed.Wait()
	}
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if len(c.queue) == 0 {
		c.queue = slices.Clip(batch) // Run does not reuse a batch, so it needs no copy
	} else {
		c.queue = append(c.queue, batch...)
	}
	c.changed.Broadcast()
	return nil
}

// storeNext stores one batch, and sizes the next by the time that this one took.
func (c *localConn[M]) storeNext() (stored int, err error) {
	batch, err := c.take(c.batchSize)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := c.store(c.ctx, batch); err != nil {
		return 0, fmt.Errorf("store: %w", err)
	}
	took := time.Since(began)
	c.quickest = min(c.quickest, took)
	c.batchSize = c.nextBatchSize(len(batch), took)
	return len(batch), nil
}

// nextBatchSize returns how many messages fit in the budget, judging by one batch and its time.
func (c *localConn[M]) nextBatchSize(size int, took time.Duration) int {
	fits := float64(size) * float64(c.budget) / float64(max(took, 1))
	switch {
	case !c.paced:
		fits = min(fits, maxGrowth*float64(size))
	case took < c.budget:
		// Deadline already bounds the queue. If batches had to grow again after each small one, a
		// message would wait for several syncs, which would be mistaken for an overload. So the
		// limit stays. But what a call takes beyond the quickest one may be a new cost of each
		// message, so the limit stays only as far as the next call would still end before Timeout.
		safe := maxExtraBudgets * float64(size) * float64(c.budget) / float64(max(took-c.quickest, 1))
		fits = max(fits, min(float64(c.batchSize), math.Floor(safe)))
	}
	return max(int(min(math.Ceil(fits), float64(c.maxBatch))), 1)
}

// take waits for messages, and removes up to limit of them from the queue.
func (c *localConn[M]) take(limit int) ([]M, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) == 0 && c.ctx.Err() == nil {
		c.changed.Wait()
	}
	if c.ctx.Err() != nil {
		return nil, context.Cause(c.ctx)
	}
	n := min(limit, len(c.queue))
	batch := c.queue[:n:n]
	c.queue = c.queue[n:]
	if len(c.queue) == 0 {
		c.queue = nil // frees the array
	}
	c.changed.Broadcast()
	return batch, nil
}
