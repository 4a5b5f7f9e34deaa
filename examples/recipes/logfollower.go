package recipes

import (
	"context"
	"fmt"
)

// logFollower stores the log of a primary. It stores each entry once, leaves no gap, and reports
// only what it has synced. After an Append or Sync has failed, it fails every connection until it
// is restarted, since a later Sync could succeed without the lost entries.
type logFollower struct {
	turn    chan struct{} // a lock on the fields below, since an old connection may overlap a new one
	storage logStorage
	failed  error
}

func newLogFollower(storage logStorage) *logFollower {
	return &logFollower{turn: make(chan struct{}, 1), storage: storage}
}

// leaderConn is the follower's end of a connection. It must limit the size of a message.
type leaderConn interface {
	Recv() (logBatch, error)
	Send(stored uint64) error
}

// batchesPerSync bounds the memory of a connection. The follower must be able to store that many
// batches well within the leader's Timeout.
const batchesPerSync = 16

// serve handles one connection, which the caller must then close. It reports at once, and after
// each sync. The batches that arrive during one sync share the next.
func (f *logFollower) serve(ctx context.Context, conn leaderConn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	queue := make(chan logBatch, batchesPerSync)
	go func() { cancel(receiveBatches(ctx, conn, queue)) }()

	var batches []logBatch // none at first, which syncs what an earlier process left unsynced
	for {
		stored, err := f.store(ctx, batches)
		if err != nil {
			return err
		}
		if err := conn.Send(stored); err != nil {
			return err
		}
		select {
		case first := <-queue:
			batches = withQueued(first, queue, batchesPerSync)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func receiveBatches(ctx context.Context, conn leaderConn, queue chan<- logBatch) error {
	for {
		batch, err := conn.Recv()
		if err != nil {
			return err
		}
		select {
		case queue <- batch:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// store appends the rows that the log lacks, and returns the index up to which it is synced.
func (f *logFollower) store(ctx context.Context, batches []logBatch) (stored uint64, err error) {
	err = f.exclusively(ctx, func() error {
		stored = f.storage.Last()
		var fresh []row
		for _, batch := range batches {
			if batch.after > stored {
				return fmt.Errorf("gap: got entries after %d, but the log ends at %d", batch.after, stored)
			}
			known := min(stored-batch.after, uint64(len(batch.rows)))
			fresh = append(fresh, batch.rows[known:]...)
			stored += uint64(len(batch.rows)) - known
		}
		f.failed = appendAndSync(f.storage, fresh)
		return f.failed
	})
	return stored, err
}

// exclusively calls change while no connection uses the storage. Install a snapshot inside it.
func (f *logFollower) exclusively(ctx context.Context, change func() error) error {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if f.failed != nil {
		return f.failed
	}
	return change()
}
