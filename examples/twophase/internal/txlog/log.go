//go:build unix

// Package txlog is the coordinator's decision log.
package txlog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
)

// ErrNotWritten means that the log has no such commit record, so the transaction can still be aborted.
var ErrNotWritten = errors.New("the log takes no more decisions")

// Log stores commit decisions until every participant has committed. Aborts are presumed, and not written.
//
// Each line is a checksum and a body. The first names the log and its epoch. In the others, "+ID" is a commit
// record and "-ID" an end record. Each line is synced before the next is written, so only the last can be torn.
type Log struct {
	ID    string // random; part of every transaction id, so that a log resolves only its own
	Epoch uint64 // incremented by each Open, so that transaction ids are never reused
	probe failpoint.Probe

	dir    string
	lock   *os.File
	File   *os.File         // written by writer alone
	writer func(run func()) // serializes writes
	Failed chan error       // receives the first write error, after which the log is unusable

	mu      sync.Mutex
	waiting []decision          // guarded by mu
	ended   []string            // written with the next decision
	commits map[string]struct{} // durable and not yet ended
	broken  error               // guarded by mu; matches ErrNotWritten
}

// decision is a commit record that waits to be written.
type decision struct {
	id      string
	decided func(error)
}

// Open opens or creates the log in dir. It locks dir, since two coordinators would roll back each other's
// transactions.
//
// It rewrites the file. That compacts it, and makes an unsynced last record durable before recovery acts on it.
func Open(dir string, p failpoint.Probe) (*Log, error) {
	l := &Log{dir: dir, probe: p, commits: map[string]struct{}{}, writer: waitlist.InOrder(), Failed: make(chan error, 1)}
	if err := l.open(); err != nil {
		l.Release()
		return nil, err
	}
	return l, nil
}

// Commit queues a commit record, or returns ErrNotWritten. Once queued, decided is called and must not block. Nil
// means durable, and ErrNotWritten means absent. Any other error leaves the transaction in doubt until the log is
// reopened.
func (l *Log) Commit(id string, decided func(error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.broken != nil {
		return l.broken
	}
	l.waiting = append(l.waiting, decision{id, decided})
	if len(l.waiting) == 1 { // otherwise a write is already scheduled
		l.writer(l.write)
	}
	return nil
}

// Committed reports whether id has a commit record. False means aborted only if it is not in flight.
func (l *Log) Committed(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.commits[id]
	return ok
}

// Unsettled returns the commits that have not been noted as ended.
func (l *Log) Unsettled() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.commits))
}

// End records that every participant has committed. It does not sync, since losing an end record is harmless.
func (l *Log) End(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.commits[id]; ok {
		delete(l.commits, id)
		l.ended = append(l.ended, id)
	}
}

// write does a group commit: all waiting records share one line and one fsync.
func (l *Log) write() {
	l.mu.Lock()
	batch, ended, err := l.waiting, l.ended, l.broken
	l.waiting, l.ended = nil, nil
	l.mu.Unlock()
	if err == nil && len(batch)+len(ended) > 0 {
		err = l.writeLine(batch, ended)
	}
	l.mu.Lock()
	switch {
	case err == nil:
		for _, d := range batch {
			l.commits[d.id] = struct{}{}
		}
	case l.broken == nil:
		// After a failed write or fsync, a later success proves nothing about the file.
		l.broken = err
		if !errors.Is(err, ErrNotWritten) {
			l.broken = fmt.Errorf("%w: %w", ErrNotWritten, err)
		}
		l.Failed <- l.broken
	}
	l.mu.Unlock()
	for _, d := range batch {
		d.decided(err)
	}
}

func (l *Log) writeLine(batch []decision, ended []string) error {
	var words []string
	for _, d := range batch {
		words = append(words, "+"+d.id)
	}
	for _, id := range ended {
		words = append(words, "-"+id)
	}
	line := encodeLine(strings.Join(words, " "))
	if n, err := l.File.WriteString(line); n < len(line) {
		// Replay ignores an incomplete line.
		return fmt.Errorf("%w: %w", ErrNotWritten, err)
	}
	if len(batch) > 0 {
		l.probe.At(failpoint.Written)
	}
	return l.File.Sync()
}

// Stop flushes the log and rejects further commits. An error means that a record may be in doubt.
func (l *Log) Stop() error {
	stopped := make(chan error, 1)
	l.writer(func() {
		l.write()
		l.mu.Lock()
		defer l.mu.Unlock()
		stopped <- l.broken
		l.broken = cmp.Or(l.broken, ErrNotWritten)
	})
	return <-stopped
}

// Release closes the files, which unlocks the directory.
func (l *Log) Release() {
	l.File.Close() // either may be nil, which Close allows
	l.lock.Close()
}
