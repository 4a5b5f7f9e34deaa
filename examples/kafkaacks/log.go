package main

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

// recordLog is one replica of one partition: a file of batches, one after the other,
// and where in it they are. As in Kafka nothing is synced: what is safe is safe because
// several brokers have it.
type recordLog struct {
	file *os.File

	mu      sync.RWMutex
	batches []placed // in order
	size    int64    // of the file; a write that failed may have left more, which the next overwrites
}

type placed struct {
	base, last int64
	pos        int64
	size       int
}

// openLog opens or makes a log. What a crash has left half written at its end is cut
// off. A batch that this broker cannot have written is an error, and the file is left
// unchanged. seen is called with every batch.
func openLog(path string, seen func(batchInfo)) (*recordLog, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	l := &recordLog{file: file}
	if err := l.recover(seen); err != nil {
		file.Close()
		return nil, fmt.Errorf("%s: at byte %d: %w", path, l.size, err)
	}
	return l, nil
}

func (l *recordLog) recover(seen func(batchInfo)) error {
	stat, err := l.file.Stat()
	if err != nil {
		return err
	}
	r := bufio.NewReaderSize(l.file, maxBatchSize)
	for {
		b, err := r.Peek(batchHead)
		if err == nil {
			b, err = r.Peek(min(max(batchSize(b), batchHead), maxBatchSize))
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
			return l.file.Truncate(l.size)
		case err != nil || i.attrs&(attrTransactional|attrControl) != 0:
			return errors.New("unsupported batch: compacted, transactional or control")
		case i.base != l.endLocked():
			return fmt.Errorf("batch at offset %d, want %d", i.base, l.endLocked())
		}
		l.noteLocked(i)
		seen(i)
		r.Discard(i.size)
	}
}

// checkFormat returns an error if b, which does not parse as the batch at offset next, is in
// an unknown format rather than left by an incomplete write. remaining is the size of the file from b on.
func checkFormat(b []byte, next, remaining int64) error {
	if len(bytes.TrimRight(b, "\x00")) <= magicAt { // torn before the magic
		return nil
	}
	fits := batchSize(b) > magicAt && int64(batchSize(b)) <= remaining
	switch {
	case next > 0 && int64(binary.BigEndian.Uint64(b)) != next && !fits: // no header: the rest of a failed write
		return nil
	case b[magicAt] != magic:
		return fmt.Errorf("unknown batch format: magic %d, want %d", b[magicAt], magic)
	case batchSize(b) > maxBatchSize:
		return fmt.Errorf("batch of %d bytes, the limit is %d", batchSize(b), maxBatchSize)
	}
	return nil
}

func (l *recordLog) close() error { return l.file.Close() }

// end is the offset that the next record will have.
func (l *recordLog) end() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.endLocked()
}

func (l *recordLog) endLocked() int64 {
	if n := len(l.batches); n > 0 {
		return l.batches[n-1].last + 1
	}
	return 0
}

func (l *recordLog) noteLocked(i batchInfo) {
	l.batches = append(l.batches, placed{i.base, i.last(), l.size, i.size})
	l.size += int64(i.size)
}

// append gives a batch its offsets and writes it at the end.
func (l *recordLog) append(b []byte, i batchInfo) (batchInfo, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i.base = l.endLocked()
	place(b, i.base)
	return i, l.writeLocked(b, i)
}

// appendCopy writes batches of the leader, which have their offsets.
func (l *recordLog) appendCopy(b []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(b) > 0 {
		i, err := parseBatch(b)
		if err != nil {
			return err
		}
		if end := l.endLocked(); i.base != end {
			return fmt.Errorf("the leader sent offset %d after %d", i.base, end-1)
		}
		if err := l.writeLocked(b[:i.size], i); err != nil {
			return err
		}
		b = b[i.size:]
	}
	return nil
}

func (l *recordLog) writeLocked(b []byte, i batchInfo) error {
	if _, err := l.file.WriteAt(b, l.size); err != nil {
		return err
	}
	l.noteLocked(i)
	return nil
}

// rangeLocked finds the batches that hold the records from an offset up to and without
// another. Batches are never split, but the ends of what is committed, and of what
// somebody has fetched, are ends of batches.
func (l *recordLog) rangeLocked(from, to int64) []placed {
	first := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].last >= from })
	past := sort.Search(len(l.batches), func(i int) bool { return l.batches[i].last >= to })
	return l.batches[min(first, past):past]
}

// bytes is how much read has without a limit.
func (l *recordLog) bytes(from, to int64) int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	found := l.rangeLocked(from, to)
	if len(found) == 0 {
		return 0
	}
	last := found[len(found)-1]
	return last.pos + int64(last.size) - found[0].pos
}

// read returns the batches that hold the records from an offset up to and without
// another, as many as fit, or, if atLeastOne, the first even if it does not: else a
// batch that is too large for a reader would hold it up for ever. It never returns nil.
func (l *recordLog) read(from, to int64, limit int, atLeastOne bool) ([]byte, error) {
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
	n, err := l.file.ReadAt(b, found[0].pos)
	return b[:n], err
}
