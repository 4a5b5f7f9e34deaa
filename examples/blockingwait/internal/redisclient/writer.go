package redisclient

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/semaphore"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A Write records a successful Put.
type Write struct {
	Key, Value string
	Confirmed  bool // the replica has it
	Tries      int
	At         time.Time // start of the successful attempt
}

// A Writer stores values and records them for Audit. Redis replicates asynchronously, so it follows each SET with WAIT.
type Writer struct {
	discovery   *Discovery
	WaitTimeout time.Duration // for WAIT; below CommandTimeout, or the server would seem to hang

	lock   *semaphore.Weighted // held while discovering the primary
	client atomic.Pointer[redis.Client]
	failed atomic.Bool // a command has failed since the primary was discovered

	mu     sync.Mutex
	writes []Write
}

// NewWriter returns a Writer that connects on first use.
func NewWriter(d *Discovery, waitTimeout time.Duration) *Writer {
	return &Writer{discovery: d, WaitTimeout: waitTimeout, lock: semaphore.NewWeighted(1)}
}

// Close releases the connections. No write may be in flight.
func (w *Writer) Close() {
	if c := w.client.Swap(nil); c != nil {
		c.Close()
	}
}

// Put retries until a primary has stored the value, which then expires in an hour. It may be stored twice.
func (w *Writer) Put(ctx context.Context, key, value string) (Write, error) {
	wr := Write{Key: key, Value: value}
	err := retry.Do(ctx, func() error {
		wr.Tries++
		return w.onPrimary(ctx, func(c *redis.Client) error {
			wr.At = time.Now()
			pipe := c.Pipeline() // WAIT covers only the writes of its own connection
			pipe.Set(ctx, Prefix+key, value, time.Hour)
			wait := pipe.Do(ctx, "WAIT", 1, w.WaitTimeout.Milliseconds())
			_, err := pipe.Exec(ctx)
			replicas, waitErr := wait.Int()
			wr.Confirmed = err == nil && replicas >= 1
			return cmp.Or(err, waitErr)
		})
	})
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.writes = append(w.writes, wr)
	}
	return wr, err
}

// All returns the writes so far.
func (w *Writer) All() []Write {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.writes)
}

// onPrimary runs command on the primary. After a failure, the next call discovers the primary again.
func (w *Writer) onPrimary(ctx context.Context, command func(*redis.Client) error) error {
	c, err := w.connect(ctx)
	if err != nil {
		return err
	}
	if err = command(c); err != nil {
		w.failed.Store(true)
	}
	return err
}

// connect replaces the client only if the primary has moved, because closing it breaks the other writes in flight.
func (w *Writer) connect(ctx context.Context) (*redis.Client, error) {
	if err := w.lock.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer w.lock.Release(1)
	c := w.client.Load()
	if c != nil && !w.failed.Load() {
		return c, nil
	}
	addr, err := w.discovery.primary(ctx)
	if err != nil {
		return nil, err
	}
	w.failed.Store(false)
	if c != nil {
		if c.Options().Addr == addr {
			return c, nil
		}
		c.Close()
	}
	options := w.discovery.Options(addr)
	options.PoolSize = 100 // each WAIT blocks a connection
	c = redis.NewClient(options)
	w.client.Store(c)
	return c, nil
}
