package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/waitlist-go/waitlist"
)

// ErrRefused stands for a connection that a node has refused, so that the request has not begun.
var ErrRefused = fmt.Errorf("connection refused: %w", waitlist.ErrNotParked)

// Handlers stands for the server that runs the handlers of one process.
type Handlers struct {
	isShutDown Locked[bool]
	running    sync.WaitGroup
}

// Serve runs a handler, unless Shutdown has been called.
func (h *Handlers) Serve(handler func() error) error {
	admitted := false
	h.isShutDown.With(func(isShutDown *bool) {
		if admitted = !*isShutDown; admitted {
			h.running.Add(1)
		}
	})
	if !admitted {
		return ErrRefused
	}
	defer h.running.Done()
	return handler()
}

// Shutdown refuses new requests, and waits for the handlers.
func (h *Handlers) Shutdown() {
	h.isShutDown.With(func(isShutDown *bool) { *isShutDown = true })
	h.running.Wait()
}

// CheckPlannedRestarts calls restart 30 times, while clients write and read. A client retries a
// read after any error, and a write only if its error matches ErrNotParked. Each request must
// succeed within Timeout. write and read make one attempt, at any node.
func (w *World) CheckPlannedRestarts(restart func(n int), write, read func(context.Context) error) {
	var done atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer done.Store(true)
	client := func(attempt func(context.Context) error, mayRetry func(error) bool) {
		for !done.Load() {
			ctx, cancel := context.WithTimeout(w.Ctx, Timeout)
			err := attempt(ctx)
			for err != nil && mayRetry(err) && ctx.Err() == nil {
				time.Sleep(w.UpTo(5 * time.Millisecond))
				err = attempt(ctx)
			}
			cancel()
			if !assert.NoError(w, err, "a request has failed during planned restarts") {
				return
			}
			time.Sleep(w.UpTo(20 * time.Millisecond))
		}
	}
	for range 4 {
		clients.Go(func() { client(write, func(err error) bool { return errors.Is(err, waitlist.ErrNotParked) }) })
		clients.Go(func() { client(read, func(error) bool { return true }) })
	}
	for n := range 30 {
		time.Sleep(w.UpTo(100 * time.Millisecond))
		restart(n)
	}
}
