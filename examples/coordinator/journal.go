//go:build unix

package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
)

// A journal is an append-only file of records, each an R as JSON. Replicas keep their
// cells in one, the coordinator its hints. Its owner's lock guards it.
//
// A record is the length of its payload, the checksum of that length, the checksum
// of the payload, four bytes each, and the payload, which as JSON has no zero byte. The
// length has a checksum of its own: a flipped bit in it would otherwise look like a
// record that a crash cut short.
//
// That is version 2. Version 1 lacks the checksum of the length. A file keeps its version
// until it is compacted, so opening an old one needs no free disk space.
type journal[R any] struct {
	path    string
	lock    *os.File // keeps a second process from using path
	file    *os.File
	v1      bool  // the file is of version 1
	size    int64 // Invariant: all below is whole records
	records int   // since the last rewrite: what rewriting could save
	broken  error // set once the file can no longer be trusted
}

const (
	journalHeader   = 12
	journalHeaderV1 = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// openJournal opens or creates the file and hands every record to replay. A last
// record that a crash cut short is dropped: nobody was told that it is there. Any
// other damage, and a record with fields that R lacks, is an error that says where it
// is, and the file is left as it is.
func openJournal[R any](path string, replay func(R)) (*journal[R], error) {
	lock, err := lockFile(path + ".lock")
	if err != nil {
		return nil, err
	}
	j := &journal[R]{path: path, lock: lock}
	if j.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if err := j.load(replay); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), j.close())
	}
	return j, nil
}

func (j *journal[R]) load(replay func(R)) error {
	data, err := io.ReadAll(j.file)
	if err != nil {
		return err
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
		j.records++
	}
	if j.size < int64(len(data)) {
		if err := j.file.Truncate(j.size); err != nil {
			return err
		}
	}
	// Whoever reads a record acts on it, so it had better be on disk, and the file
	// itself in its directory.
	if err := j.file.Sync(); err != nil {
		return err
	}
	return syncDir(j.path)
}

// cutRecord takes the first record off data: n is its length, 0 if there is none or
// only what a crash has left of one. After a crash the file may end too early, or may
// have grown before all of its last pages were written, and then these are zeros. If the
// record's header is among them but something behind it is not, that looks like damage.
func cutRecord(data []byte) (payload []byte, n int, err error) {
	if len(data) < journalHeader {
		return nil, 0, nil
	}
	head, rest := data[:journalHeader], data[journalHeader:]
	if crc32.Checksum(head[:4], castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
		if len(bytes.TrimLeft(rest, "\x00")) == 0 {
			return nil, 0, nil
		}
		return nil, 0, errors.New("damaged length of a record")
	}
	length := int(binary.LittleEndian.Uint32(head))
	if length > len(rest) {
		return nil, 0, nil
	}
	payload = rest[:length]
	if crc32.Checksum(payload, castagnoli) == binary.LittleEndian.Uint32(head[8:]) {
		return payload, journalHeader + length, nil
	}
	// One zero in the middle may come from a flipped bit, two do not.
	if length == len(rest) && (bytes.HasSuffix(payload, []byte{0}) || bytes.Contains(payload, []byte{0, 0})) {
		return nil, 0, nil
	}
	return nil, 0, errors.New("damaged record")
}

// cutRecordV1 is cutRecord for version 1. The length is unprotected there, so a record
// counts as torn only if its payload looks torn too: the JSON breaks off, or a whole
// sector of it is zeros.
func cutRecordV1(data []byte) (payload []byte, n int, err error) {
	const sector = 512
	if len(bytes.TrimRight(data, "\x00")) <= journalHeaderV1 {
		return nil, 0, nil
	}
	length, rest := int(binary.LittleEndian.Uint32(data)), data[journalHeaderV1:]
	if 0 < length && length <= len(rest) && crc32.Checksum(rest[:length], castagnoli) == binary.LittleEndian.Uint32(data[4:]) {
		return rest[:length], journalHeaderV1 + length, nil
	}
	written := bytes.TrimRight(rest, "\x00")
	err = json.NewDecoder(bytes.NewReader(written)).Decode(new(json.RawMessage))
	breaksOff := len(written) < length && errors.Is(err, io.ErrUnexpectedEOF)
	hasHole := len(rest) == length && bytes.Contains(rest, make([]byte, sector))
	if breaksOff || hasHole {
		return nil, 0, nil
	}
	return nil, 0, errors.New("damaged record")
}

// decodeRecord rejects what it does not understand in full, since compaction would drop it.
func decodeRecord[R any](payload []byte) (r R, err error) {
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&r); err != nil {
		return r, fmt.Errorf("unknown record: %w", err)
	}
	if dec.InputOffset() < int64(len(payload)) {
		return r, errors.New("unknown record: data follows the JSON value")
	}
	return r, nil
}

func appendRecord(buf []byte, record any) ([]byte, error) {
	payload, err := json.Marshal(record)
	start := len(buf)
	buf = binary.LittleEndian.AppendUint32(buf, uint32(len(payload)))
	buf = binary.LittleEndian.AppendUint32(buf, crc32.Checksum(buf[start:], castagnoli))
	buf = binary.LittleEndian.AppendUint32(buf, crc32.Checksum(payload, castagnoli))
	return append(buf, payload...), err
}

// append writes one record, and with sync returns only once it is on disk. After an
// error nothing of it counts.
func (j *journal[R]) append(record R, sync bool) error {
	if j.broken != nil {
		return j.broken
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
		j.broken = j.file.Truncate(j.size)
		return err
	}
	if sync {
		if err := j.file.Sync(); err != nil {
			// The kernel may have dropped the pages and will not say so twice, so
			// what later calls report would be worth nothing.
			j.broken = fmt.Errorf("an earlier sync failed: %w", err)
			return err
		}
	}
	j.size += int64(len(buf))
	j.records++
	return nil
}

// wasteful says whether the file is worth rewriting with those that are wanted.
func (j *journal[R]) wasteful(wanted int) bool {
	return j.records > 0 && (wanted == 0 || j.records >= 200+2*wanted)
}

// rewrite replaces all records by these, in one step: a crash leaves the old file or
// the new one. An error is most likely a full disk. The journal goes on with the old
// file then, and is not wasteful again before it has grown by as much once more.
func (j *journal[R]) rewrite(records []R) error {
	if j.broken != nil {
		return j.broken
	}
	j.records = len(records)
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
	if err := syncDir(j.path); err != nil {
		// A crash may bring back the old file, without what is appended from now on.
		j.broken = fmt.Errorf("an earlier sync failed: %w", err)
		return errors.Join(err, old.Close())
	}
	return old.Close()
}

func (j *journal[R]) close() error {
	if j.broken == nil {
		j.broken = os.ErrClosed
	}
	return errors.Join(j.file.Close(), j.lock.Close())
}

func syncDir(path string) error {
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
