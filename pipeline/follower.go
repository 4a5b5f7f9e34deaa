package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/seam"
)

var (
	errNoEnd = errors.New("the end of the log is not known, because Appended has not been called")
	errCut   = fmt.Errorf("%w: the leader has cut its log or begun a term", ErrDiverged)

	errReplaced = errors.New("pipeline: another RunLog has been started for the same peer")
)

// follower is what a RunLog keeps from one connection to the next.
type follower[I waitlist.Integer] struct {
	// Immutable once run has begun.
	feed     seam.Feed[I]
	dial     func(context.Context) (LogConn[I], error)
	timeout  time.Duration
	listDone <-chan struct{}
	running  context.Context
	stop     context.CancelCauseFunc

	mu    sync.Mutex
	final error // why the follower cannot resume
}

// run makes one connection after another. It returns why the follower cannot resume, or else what
// the runner returned.
func (f *follower[I]) run(ctx context.Context, status *status) (final, err error) {
	f.running, f.stop = context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer f.stop(nil)
	watcher.Go(func() {
		if await(f.running, f.feed.Context().Done()) {
			f.checkFeed()
		}
	})

	r := runner{timeout: f.timeout, dial: f.connect, listDone: f.listDone, status: status}
	err = r.run(f.running)
	f.checkFeed() // the list may have shut down before the watcher ran
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.final, err
}

// checkFeed stops the RunLog if its feed has stopped.
func (f *follower[I]) checkFeed() {
	switch context.Cause(f.feed.Context()) {
	case seam.ErrCut:
		f.check(errCut)
	case seam.ErrDropped:
		f.stop(errReplaced)
	}
}

// check stops the RunLog if err is final, even if the connection has already ended for another
// reason. Once the RunLog is stopping, no error is final, since it may be the cause of the context.
// A RunLog that has been replaced counts as stopping, even before its watcher has noticed.
func (f *follower[I]) check(err error) {
	final := errors.Is(err, ErrMissingEntries) || errors.Is(err, ErrDiverged)
	replaced := context.Cause(f.feed.Context()) == seam.ErrDropped
	if !final || replaced || f.running.Err() != nil {
		return
	}
	f.mu.Lock()
	if f.final == nil {
		f.final = err
	}
	f.mu.Unlock()
	f.stop(err)
}

// connect dials, and reads the first report.
func (f *follower[I]) connect(ctx context.Context) (_ stream, err error) {
	defer func() { f.check(err) }()
	if err := f.awaitEnd(ctx); err != nil {
		return nil, err
	}
	had, known := f.feed.Stored() // before the dial, so that it is no newer than the first report
	conn, err := f.dial(ctx)
	if err != nil {
		return nil, err
	}
	if conn.Send == nil || conn.Recv == nil || conn.Close == nil {
		panic("pipeline: dial returned a LogConn with a nil function")
	}
	first, err := f.resume(ctx, conn, had, known)
	if err != nil {
		return nil, err
	}
	if !known {
		had = first
	}
	return newLogStream(f, conn, had, first), nil
}

// awaitEnd waits until the end of the log is known. It gives up before the dial times out, so that
// the log names the real cause.
func (f *follower[I]) awaitEnd(ctx context.Context) error {
	for patience := time.After(f.timeout / 2); !f.feed.Position().Known; {
		select {
		case <-f.feed.Changed():
		case <-patience:
			return errNoEnd
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// resume reads and counts the first report of a follower that had stored up to an index, if known.
// Only a first report can show a loss, since a later heartbeat may have been overtaken. If resume
// fails, it has closed the connection.
func (f *follower[I]) resume(ctx context.Context, conn LogConn[I], had I, known bool) (first I, err error) {
	closeOnce := sync.OnceValue(conn.Close)
	interrupt := context.AfterFunc(ctx, func() { _ = closeOnce() })
	first, err = conn.Recv()
	interrupted := !interrupt()
	switch {
	case err != nil:
		err = fmt.Errorf("first report: %w", err)
	case known && first < had:
		f.feed.Withdraw(first)
		err = fmt.Errorf("%w: it ends at %d, but had stored %d", ErrMissingEntries, first, had)
	case interrupted:
		err = ctx.Err()
	default:
		err = f.report(first)
	}
	if err != nil {
		_ = closeOnce()
	}
	return first, err
}

// report passes a report of the follower to the list.
func (f *follower[I]) report(stored I) error {
	if beyond := f.feed.Report(stored); beyond {
		return fmt.Errorf("%w: it ends at %d, beyond the end of the leader's", ErrDiverged, stored)
	}
	return nil
}
