//go:build unix

// Package wal is the write-ahead log of a Raft node.
package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist/examples/internal/disk"
)

// A WAL is a write-ahead log: one file, with a frame for each batch that Raft persists.
//
//	frame   = length of the payload, checksum of that, checksum of the payload, payload
//	payload = a raftpb.Message with the hard state and the entries
//
// Each number has four bytes. Checksums are chained, so a stale frame does not verify. The length has its own, or a
// corrupt length would make the rest of the file look torn.
//
// Each frame is synced before the next is written, so only the last can be torn. Corruption before it is fatal,
// since the node may have acknowledged those entries.
type WAL struct {
	File    *os.File
	last    uint32 // checksum of the last frame
	written int64  // where the file ends
	durable int64  // up to where it is known to survive a crash
	buf     []byte
}

// openWAL opens or creates the log in dir, locks it, replays its batches and truncates a torn tail.
func openWAL(dir string, replay func(*raftpb.HardState, []*raftpb.Entry) error) (*WAL, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := disk.OpenLocked(filepath.Join(dir, "raft.wal"), 0o644)
	if err != nil {
		return nil, err
	}
	w := &WAL{File: f}
	if err = w.load(replay); err == nil {
		err = disk.SyncDir(dir)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return w, nil
}

func (w *WAL) load(replay func(*raftpb.HardState, []*raftpb.Entry) error) error {
	data, err := io.ReadAll(w.File)
	if err != nil {
		return err
	}
	// Another kind of file could pass for a torn frame. One that is intact gets its error from decodeBatch.
	if _, _, intact, _ := cutFrame(0, data); !intact && !beginsWithFrame(data) {
		return fmt.Errorf("%w, at byte 0, or this is another kind of file", ErrCorrupt)
	}
	rest := data
	for len(rest) > 0 {
		payload, sum, ok, err := cutFrame(w.last, rest)
		if err != nil {
			return fmt.Errorf("%w, at byte %d", err, w.written)
		}
		if !ok {
			break
		}
		hard, entries, err := decodeBatch(payload)
		if err == nil {
			err = replay(hard, entries)
		}
		if err != nil {
			return fmt.Errorf("frame at byte %d: %w", w.written, err)
		}
		w.last = sum
		w.written += frameHeader + int64(len(payload))
		rest = data[w.written:]
	}
	// Truncate first: a torn frame followed by new ones would look like corruption.
	if err := w.File.Truncate(w.written); err != nil {
		return err
	}
	if _, err := w.File.Seek(w.written, io.SeekStart); err != nil {
		return err
	}
	if err := w.Sync(); err != nil {
		return err
	}
	w.MarkDurable()
	return nil
}

// Write appends a batch, which is stored when sync has returned nil.
func (w *WAL) Write(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	m := BatchMessage(hard, entries)
	b, err := proto.MarshalOptions{}.MarshalAppend(append(w.buf[:0], make([]byte, frameHeader)...), m)
	if err != nil {
		return err
	}
	w.buf = b
	payload := b[frameHeader:]
	if len(payload) > maxFrame {
		return fmt.Errorf("a batch of %d bytes is too large for the log", len(payload))
	}
	binary.LittleEndian.PutUint32(b, uint32(len(payload)))
	head := crc32.Update(w.last, castagnoli, b[:4])
	w.last = crc32.Update(head, castagnoli, payload)
	binary.LittleEndian.PutUint32(b[4:], head)
	binary.LittleEndian.PutUint32(b[8:], w.last)
	n, err := w.File.Write(b)
	w.written += int64(n)
	return err
}

// Sync calls fsync. An error is fatal, since a retry may succeed without storing anything.
func (w *WAL) Sync() error { return w.File.Sync() }

// MarkDurable records that what was written must survive Crash.
func (w *WAL) MarkDurable() { w.durable = w.written }

func (w *WAL) Close() error { return w.File.Close() }

// Crash closes the log and drops a random part of what is not durable.
func (w *WAL) Crash() (lost int64, err error) {
	lost = rand.Int64N(w.written - w.durable + 1)
	return lost, errors.Join(w.File.Truncate(w.written-lost), w.File.Close())
}

// FirstIndex is the index of the first entry. The index before it is the initial snapshot, which holds the voters.
const FirstIndex = 2

// Open opens the log in dir and loads it into memory.
func Open(dir string, voters []uint64) (*WAL, *raft.MemoryStorage, *raftpb.HardState, error) {
	storage := raft.NewMemoryStorage()
	err := storage.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(FirstIndex - 1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: voters},
	}})
	if err != nil {
		return nil, nil, nil, err
	}
	hard := &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(FirstIndex - 1))}
	w, err := openWAL(dir, func(h *raftpb.HardState, entries []*raftpb.Entry) error {
		hard = h
		last, err := storage.LastIndex()
		if err != nil {
			return err
		}
		for i, e := range entries {
			// A batch may begin anywhere in the log, and replaces what is there.
			if index := e.GetIndex(); index < FirstIndex || index > last+1 || index != entries[0].GetIndex()+uint64(i) {
				return fmt.Errorf("entry %d does not follow entry %d", index, last)
			}
			last = max(last, e.GetIndex())
		}
		return storage.Append(entries)
	})
	if err != nil {
		return nil, nil, nil, err
	}
	if last, err := storage.LastIndex(); err != nil || hard.GetCommit() > last {
		return nil, nil, nil, errors.Join(err, w.Close(), fmt.Errorf("%s: the log ends at %d, before its commit index %d", w.File.Name(), last, hard.GetCommit()))
	}
	return w, storage, hard, storage.SetHardState(hard)
}
