package primary

import (
	"context"
	"fmt"
	"slices"
)

// logFollower stores the log of a primary. It appends only entries that continue its own log, and
// reports only what it has synced. After a change to the storage has failed, the follower fails
// every connection until it is restarted, since a later Sync could succeed without the lost
// entries.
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
	// Recv must decode each key and value into new memory, because the follower keeps the memory
	// that the rows point to. If Recv reuses its slice of entries, it must first call
	// clear(entries[:cap(entries)]), because gob and JSON leave an omitted field as it was.
	Recv() (logBatch, error)
	Send(logReport) error
}

// serve handles one connection. The caller must then close the connection, and should log the
// error. serve reports at once, and after each sync.
func (f *logFollower) serve(ctx context.Context, conn leaderConn) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	received, groups := make(chan logBatch), make(chan []logBatch)
	go func() { cancel(receiveBatches(ctx, conn, received)) }()
	go groupBatches(ctx, received, groups)

	// The first round has no batches. It still syncs, since an earlier process may have died
	// between an append and its sync.
	var batches []logBatch
	for {
		report, err := f.store(ctx, batches)
		if err != nil {
			return err
		}
		if err := conn.Send(report); err != nil {
			return err
		}
		select {
		case batches = <-groups:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func receiveBatches(ctx context.Context, conn leaderConn, received chan<- logBatch) error {
	for {
		batch, err := conn.Recv()
		if err != nil {
			return err
		}
		batch.entries = slices.Clone(batch.entries) // the next Recv can run before they are stored
		select {
		case received <- batch:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A group is full once it has reached either of these limits. The follower must be able to store a
// full group well within the leader's Timeout. A connection holds two groups and one more batch.
const (
	entriesPerSync = 4096
	bytesPerSync   = 16 << 20
)

// groupBatches collects the batches that arrive during one sync, so that they share the next.
func groupBatches(ctx context.Context, received <-chan logBatch, groups chan<- []logBatch) {
	var group []logBatch
	var entries, bytes int
	for {
		in, out := received, groups
		if len(group) == 0 {
			out = nil
		} else if entries >= entriesPerSync || bytes >= bytesPerSync {
			in = nil
		}
		select {
		case batch := <-in:
			group = append(group, batch)
			entries += max(len(batch.entries), 1) // an empty batch takes memory too
			for _, e := range batch.entries {
				bytes += e.row.size()
			}
		case out <- group:
			group, entries, bytes = nil, 0, 0
		case <-ctx.Done():
			return
		}
	}
}

// store appends the entries that the log lacks, syncs, and returns the report to send.
func (f *logFollower) store(ctx context.Context, batches []logBatch) (report logReport, err error) {
	err = f.exclusively(ctx, func() error {
		index := f.storage.Last()
		stamp, err := f.storage.Stamp(index)
		if err != nil {
			return err
		}
		fresh, last, err := continueLog(entryID{index, stamp}, batches)
		if err != nil {
			return err
		}
		report = logReport{f.storage.Name(), last}
		f.failed = appendAndSync(f.storage, fresh)
		return f.failed
	})
	return report, err
}

// continueLog returns the entries to append to a log that ends at last, and the log's new end.
//
// It skips the indexes that the log already has. The skipped entries may differ from the log's own,
// so the stamps must be compared where the log ends, and not where a batch begins.
func continueLog(last entryID, batches []logBatch) (fresh []logEntry, end entryID, err error) {
	for _, batch := range batches {
		previous := batch.after
		for _, e := range batch.entries {
			id := entryID{previous.index + 1, e.stamp}
			if previous == last {
				fresh, last = append(fresh, e), id
			} else if previous.index >= last.index {
				return nil, last, fmt.Errorf("entry %d does not continue this log, which ends at %d", id.index, last.index)
			}
			previous = id
		}
	}
	return fresh, last, nil
}

// install calls replace to put a snapshot in place of the log. The snapshot must have arrived in
// full, and hold only committed entries, up to index. replace must be atomic and durable.
//
// install rejects a snapshot that is late or meant for another node, since such a snapshot could
// erase entries that this follower has reported.
func (f *logFollower) install(ctx context.Context, to logName, index uint64, replace func() error) error {
	return f.exclusively(ctx, func() error {
		if self := f.storage.Name(); to != self {
			return fmt.Errorf("the snapshot is for %v, but this is %v", to, self)
		}
		if last := f.storage.Last(); index <= last {
			return fmt.Errorf("the snapshot ends at %d, but this log already ends at %d", index, last)
		}
		f.failed = replace()
		return f.failed
	})
}

// exclusively calls change while no connection uses the storage. To compact a follower's log, do so
// in change.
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
