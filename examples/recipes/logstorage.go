package recipes

import "fmt"

// logStorage is the log of one node, as primary and logFollower need it. The first entry has
// index 1. Read may overlap any other call.
//
// When you open the storage, cut off a torn last entry. After a failed Sync, Linux may still serve
// the lost entries from its cache, so cut those off too, or reboot.
type logStorage interface {
	// Last returns the index of the last entry, synced or not, or 0 if there has been none.
	Last() uint64

	// Append adds zero or more rows after the last entry. Sync makes all entries durable.
	Append(rows []row) error
	Sync() error

	// Read returns the entries from after+1 up to last, or as many of them as fit into one message.
	// If entry after+1 has been compacted, the error matches pipeline.ErrMissingEntries.
	Read(after, last uint64) ([]row, error)
}

// logBatch is a message from the leader. Its first row has the index after+1.
type logBatch struct {
	after uint64
	rows  []row
}

func appendAndSync(storage logStorage, rows []row) error {
	if err := storage.Append(rows); err != nil {
		return fmt.Errorf("append to the log: %w", err)
	}
	if err := storage.Sync(); err != nil {
		return fmt.Errorf("sync the log: %w", err)
	}
	return nil
}

// withQueued returns first and the values that are already in queue, up to limit in all. The caller
// must be the only receiver.
func withQueued[T any](first T, queue <-chan T, limit int) []T {
	group := []T{first}
	for len(group) < limit && len(queue) > 0 {
		group = append(group, <-queue)
	}
	return group
}
