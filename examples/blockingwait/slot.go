//go:build unix

package main

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A slot holds one connection of the client's pool, and replaces it when it is lost.
type slot struct {
	client *client
	lock   *semaphore.Weighted // guards conn; unlike a mutex, it lets a caller give up
	conn   *conn
}

// current returns a live connection. If there is none, one caller redials while the others wait.
func (s *slot) current(ctx context.Context, timeout time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if s.lock.Acquire(ctx, 1) != nil {
		return nil, context.Cause(ctx)
	}
	defer s.lock.Release(1)
	if s.client.closing.Err() != nil {
		return nil, errClosed
	}
	if s.conn != nil {
		if !s.conn.Lost() {
			return s.conn, nil
		}
		s.conn.Wait()
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	defer context.AfterFunc(s.client.closing, func() { abort(errClosed) })()
	err := retry.Do(ctx, func() (err error) {
		s.conn, err = s.client.dial(ctx)
		return err
	})
	return s.conn, err
}

func (s *slot) close() {
	_ = s.lock.Acquire(context.Background(), 1)
	defer s.lock.Release(1)
	if s.conn != nil {
		s.conn.Close()
	}
}
