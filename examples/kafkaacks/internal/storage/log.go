// Package storage has a broker's logs, producer state and high watermark checkpoint.
package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sort"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Log is a file of record batches with an in-memory index. As in Kafka, durability comes from replication,
// not fsync.
type Log struct {
	File *os.File

	mu      sync.RWMutex
	batches []indexEntry // in order
	size    int64        // of the file; a write that failed may have left more, which the next overwrites
}

type indexEntry struct {
	base, last int64
	pos        int64
	size       int
}

// OpenLog opens or creates a log, calls seen for each batch, and truncates a torn tail. An unsupported batch is an
// error, and leaves the file unchanged.
func OpenLog(path string, seen func(BatchInfo)) (*Log, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	l := &Log{File: file}
	if err := l.recover(seen); err != nil {
		file.Close()
		return nil, fmt.Errorf("%s: at byte %d: %w", path, l.size, err)
	}
	return l, nil
}

func (l *Log) recover(seen func(BatchInfo)) error {
	stat, err := l.File.Stat()
	if err != nil {
		return err
	}
	// A broker may open thousands of short logs. Their buffers need only reach past the file's end.
	r := bufio.NewReaderSize(l.File, int(min(stat.Size()+BatchHeaderSize, MaxBatchSize)))
	for {
		b, err := r.Peek(BatchHeaderSize)
		if err == nil {
			b, err = r.Peek(min(max(batchSize(b), BatchHeaderSize), r.Size()))
		}
		if err != nil && err != io.EOF {
			return err
		}
		i, err := parseBatch(b)
		switch {
		case errors.Is(err, kerr.CorruptMessage):
			if err := checkFormat(b, l.endLocked(), stat.Size()-l.size); err != nil {
				return err
			}
			return l.File.Truncate(l.size)
		case err != nil || i.attrs&(attrTransactional|AttrControl) != 0:
			return errors.New("unsupported batch: compacted, transactional or control")
		case i.Base != l.endLocked():
			return fmt.Errorf("batch at offset %d, want %d", i.Base, l.endLocked())
		}
		l.indexLocked(i)
		seen(i)
		r.Discard(i.Size)
	}
}

// checkFormat returns an error if b, which does not parse as the batch at offset next, is in
// an unknown format rather than left by an incomplete write. remaining is the size of the file from b on.
func checkFormat(b []byte, next, remaining int64) error {
	if base := b[:min(8, len(b))]; next == 0 && len(bytes.TrimRight(base, "\x00")) > 0 {
		return errors.New("no batch at offset 0: the log is damaged, or this is another kind of file")
	}
	if len(bytes.TrimRight(b, "\x00")) <= magicAt { // torn before the magic
		return nil
	}
	fits := batchSize(b) > magicAt && int64(batchSize(b)) <= remaining
	switch {
	case next > 0 && int64(binary.BigEndian.Uint64(b)) != next && !fits: // no header: the rest of a failed write
		return nil
	case b[magicAt] != magic:
		return fmt.Errorf("unknown batch format: magic %d, want %d", b[magicAt], magic)
	case batchSize(b) > MaxBatchSize:
		return fmt.Errorf("batch of %d bytes, the limit is %d", batchSize(b), MaxBatchSize)
	}
	return nil
}

func (l *Log) Close() error { return l.File.Close() }

// End returns the log end offset.
func (l *Log) End() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.endLocked()
}

func (l *Log) endLocked() int64 {
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].last + 1
	}
	return 0
}

func (l *Log) indexLocked(i BatchInfo) {
	l.batches = append(l.batches, indexEntry{i.Base, i.Last(), l.size, i.Size})
	l.size += int64(i.Size)
}

// Append gives a batch its offsets and writes it at the end.
func (l *Log) Append(b []byte, i BatchInfo) (BatchInfo, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i.Base = l.endLocked()
	setBaseOffset(b, i.Base)
	return i, l.writeLocked(b, i)
}

// AppendCopy appends batches fetched from the leader, keeping their offsets.
func (l *Log) AppendCopy(b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(b) > 0 {
		i, err := parseBatch(b)
		if err != nil {
			return err
		}
		if end := l.endLocked(); i.Base != end {
			return fmt.Errorf("the leader sent offset %d after %d", i.Base, end-1)
		}
		if err := l.writeLocked(b[:i.Size], i); err != nil {
			return err
		}
		b = b[i.Size:]
	}
	return nil
}

func (l *Log) writeLocked(b []byte, i BatchInfo) error {
	if _, err := l.File.WriteAt(b, l.size); err != nil {
		return err
	}
	l.indexLocked(i)
	return nil
}

// rangeLocked returns the batches for the offsets [from, to). to must be a batch boundary.
func (l *Log) rangeLocked(from, to int64) []indexEntry {
	first := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].last >= from })
	past := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].last >= to })
	return l.batches[min(first, past):past]
}

// Bytes returns the size of the batches for the offsets [from, to).
func (l *Log) Bytes(from, to int64) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	found := l.rangeLocked(from, to)
	if len(found) == 0 {
		return 0
	}
	last := found[len(found)-1]
	return last.pos + int64(last.size) - found[0].pos
}

// Read returns whole batches for the offsets [from, to), up to limit bytes, and never nil. With atLeastOne, the
// first batch may exceed the limit, so that a reader always makes progress.
func (l *Log) Read(from, to int64, limit int, atLeastOne bool) ([]byte, error) {
	l.mu.RLock()
	found := l.rangeLocked(from, to)
	l.mu.RUnlock()
	size := 0
	for i, b := range found {
		if size+b.size > limit && (i > 0 || !atLeastOne) {
			break
		}
		size += b.size
	}
	b := make([]byte, size)
	if size == 0 {
		return b, nil
	}
	// What is written does not change, so the lock is not needed.
	n, err := l.File.ReadAt(b, found[0].pos)
	return b[:n], err
}
