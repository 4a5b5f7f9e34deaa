//go:build unix

package storage

import (
	"log/slog"
	"sync"
)

// A Replica keeps cells in memory and in a journal.
type Replica struct {
	Name string

	Mu      sync.Mutex
	Journal *journal[replicaRecord] // guarded by mu
	cells   map[string]Cell         // guarded by mu
}

// replicaRecord is a cell on disk. Its first field identifies the file.
type replicaRecord struct {
	Key  string `json:"key"`
	Cell Cell   `json:"cell"`
}

// OpenReplica opens or creates a replica's journal.
func OpenReplica(name, path string) (r *Replica, err error) {
	r = &Replica{Name: name, cells: make(map[string]Cell)}
	if r.Journal, err = openJournal(path, func(rec replicaRecord) { r.cells[rec.Key] = rec.Cell }, `{"key":`); err != nil {
		return nil, err
	}
	r.compactLocked()
	return r, nil
}

// compactLocked rewrites the journal if it is mostly obsolete. A failure loses nothing, and is only logged.
func (r *Replica) compactLocked() {
	if !r.Journal.needsCompaction(len(r.cells)) {
		return
	}
	if err := r.rewriteLocked(); err != nil {
		slog.Warn("cells not compacted", "name", r.Name, "reason", err)
	}
}

func (r *Replica) rewriteLocked() error {
	records := make([]replicaRecord, 0, len(r.cells))
	for key, cell := range r.cells {
		records = append(records, replicaRecord{key, cell})
	}
	return r.Journal.rewrite(records)
}

func (r *Replica) Close() error {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.Journal.close()
}

func (r *Replica) Get(key string) Cell {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.cells[key]
}

// Put returns once the newer version is on disk.
func (r *Replica) Put(key string, cell Cell) error {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	if !cell.Newer(r.cells[key]) {
		return nil
	}
	if err := r.Journal.append(replicaRecord{key, cell}, true); err != nil {
		return err
	}
	r.cells[key] = cell
	r.compactLocked()
	return nil
}
