//go:build unix

package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/waitlist-go/waitlist/examples/internal/disk"
)

// journal is an append-only file of JSON records. It is not safe for concurrent use.
//
// In version 2, a record is the payload's length, a checksum of the length, a checksum of the payload (four bytes
// each), and the payload. The first checksum distinguishes a corrupt length from a torn record; version 1 lacks it.
// A file keeps its version until it is compacted, so opening it needs no free space.
type journal[R any] struct {
	path    string
	lock    *os.File // keeps a second process from using path
	file    *os.File
	v1      bool  // the file is of version 1
	size    int64 // end of the last complete record
	Records int   // including obsolete ones
	Broken  error // set once the file can no longer be trusted
}

// openJournal opens or creates a journal and replays it, dropping a torn last record. Corruption or an unknown
// field is an error with its offset, and leaves the file unchanged. So is a file whose first payload begins with
// none of starts, if there are any.
func openJournal[R any](path string, replay func(R), starts ...string) (*journal[R], error) {
	lock, err := disk.OpenLocked(path+".lock", 0o600)
	if err != nil {
		return nil, err
	}
	j := &journal[R]{path: path, lock: lock}
	if j.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := j.load(replay, starts); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), j.close())
	}
	return j, nil
}

func (j *journal[R]) load(replay func(R), starts []string) error {
	data, err := io.ReadAll(j.file)
	if err != nil {
		return err
	}
	// Another kind of file could pass for a torn record, or decode as records that compaction drops.
	if len(starts) > 0 && !slices.ContainsFunc(starts, func(start string) bool { return beginsWith(data, start) }) {
		return errors.New("at byte 0: damaged record, or another kind of file")
	}
	// A file does not state its version: the checksums of its first record decide.
	_, _, errV1 := cutRecordV1(data)
	_, _, errV2 := cutRecord(data)
	cut := cutRecord
	if errV1 == nil && errV2 != nil {
		cut, j.v1 = cutRecordV1, true
	}
	for rest := data; ; {
		payload, n, err := cut(rest)
		if err == nil && n == 0 {
			break
		}
		var r R
		if err == nil {
			r, err = decodeRecord[R](payload)
		}
		if err != nil {
			return fmt.Errorf("at byte %d: %w", j.size, err)
		}
		replay(r)
		rest = rest[n:]
		j.size += int64(n)
		j.Records++
	}
	if j.size < int64(len(data)) {
		if err := j.file.Truncate(j.size); err != nil {
			return err
		}
	}
	// Replayed records must be durable before they are acted on.
	if err := j.file.Sync(); err != nil {
		return err
	}
	return disk.SyncDir(filepath.Dir(j.path))
}

// append writes one record, and with sync returns only once it is on disk. After an
// error the record must not be acknowledged.
func (j *journal[R]) append(record R, sync bool) error {
	if j.Broken != nil {
		return j.Broken
	}
	buf, err := appendRecord(nil, record)
	if err != nil {
		return err
	}
	if j.v1 {
		buf = slices.Delete(buf, 4, 8) // the checksum of the length
	}
	if _, err := j.file.WriteAt(buf, j.size); err != nil {
		// Half a record in the middle would hide all later ones.
		j.Broken = j.file.Truncate(j.size)
		return err
	}
	if sync {
		if err := j.file.Sync(); err != nil {
			// The kernel may have dropped the dirty pages, so a later fsync proves nothing.
			j.Broken = fmt.Errorf("an earlier sync failed: %w", err)
			return err
		}
	}
	j.size += int64(len(buf))
	j.Records++
	return nil
}

// needsCompaction reports whether most records are obsolete.
func (j *journal[R]) needsCompaction(live int) bool {
	return j.Records > 0 && (live == 0 || j.Records >= 200+2*live)
}

// rewrite atomically replaces all records. After a failure, such as a full disk, the old file stays in use, and
// compaction waits until it has grown again.
func (j *journal[R]) rewrite(records []R) error {
	if j.Broken != nil {
		return j.Broken
	}
	j.Records = len(records)
	var buf []byte
	var err error
	for _, r := range records {
		if buf, err = appendRecord(buf, r); err != nil {
			return err
		}
	}
	file, err := os.OpenFile(j.path+".new", os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(buf)
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = os.Rename(j.path+".new", j.path)
	}
	if err != nil {
		return errors.Join(err, file.Close(), os.Remove(j.path+".new")) // the old file needs the space
	}
	old := j.file
	j.file, j.size, j.v1 = file, int64(len(buf)), false
	if err := disk.SyncDir(filepath.Dir(j.path)); err != nil {
		// A crash may bring back the old file, without what is appended from now on.
		j.Broken = fmt.Errorf("an earlier sync failed: %w", err)
		return errors.Join(err, old.Close())
	}
	return old.Close()
}

func (j *journal[R]) close() error {
	if j.Broken == nil {
		j.Broken = os.ErrClosed
	}
	return errors.Join(j.file.Close(), j.lock.Close())
}
