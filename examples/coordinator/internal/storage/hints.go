//go:build unix

package storage

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// Hints stores the writes that replicas have missed: only the newest per replica and key, which bounds its size.
//
// A replica is known here by its name alone, so its address and its position among the flags may change.
type Hints struct {
	Mu        sync.Mutex
	Journal   *journal[hintRecord]       // guarded by mu
	byReplica map[string]map[string]Cell // by replica and key
}

// hintRecord is a hint on disk, or, without a cell, that it has been delivered. Its first field identifies the file.
type hintRecord struct {
	For  []string `json:"for"`
	Key  string   `json:"key"`
	Cell *Cell    `json:"cell,omitempty"`
	Seq  uint64   `json:"seq,omitempty"` // only in version 1; not needed to replay it
}

// OpenHints opens or creates a hint file.
func OpenHints(path string) (h *Hints, err error) {
	h = &Hints{byReplica: make(map[string]map[string]Cell)}
	if h.Journal, err = openJournal(path, h.applyLocked, `{"for":`, `{"seq":`); err != nil {
		return nil, err
	}
	h.compactLocked()
	return h, nil
}

// Add returns once the hints are on disk.
func (h *Hints) Add(replicas []string, key string, cell Cell) error {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	targets := slices.DeleteFunc(slices.Clone(replicas), func(name string) bool { return !cell.Newer(h.byReplica[name][key]) })
	if len(targets) == 0 {
		return nil
	}
	r := hintRecord{For: targets, Key: key, Cell: &cell}
	if err := h.Journal.append(r, true); err != nil {
		return err
	}
	h.applyLocked(r)
	h.compactLocked()
	return nil
}

// Delivered removes a hint, unless a newer one has replaced it.
func (h *Hints) Delivered(replica, key string, cell Cell) error {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	if cell.Newer(h.byReplica[replica][key]) || h.byReplica[replica][key].Newer(cell) {
		return nil
	}
	r := hintRecord{For: []string{replica}, Key: key}
	h.applyLocked(r)
	// Not synced: if a crash loses this record the hint is delivered twice, which
	// changes nothing.
	err := h.Journal.append(r, false)
	h.compactLocked() // also on a full disk: if this was the last hint, the file is emptied
	return err
}

// Pending returns a copy of a replica's hints, by key.
func (h *Hints) Pending(replica string) map[string]Cell {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	return maps.Clone(h.byReplica[replica])
}

func (h *Hints) Close() error {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	return h.Journal.close()
}

func (h *Hints) applyLocked(r hintRecord) {
	for _, name := range r.For {
		if h.byReplica[name] == nil {
			h.byReplica[name] = make(map[string]Cell)
		}
		if r.Cell != nil {
			h.byReplica[name][r.Key] = *r.Cell
		} else {
			delete(h.byReplica[name], r.Key)
		}
	}
}

// compactLocked rewrites the journal if it is mostly obsolete. A failure loses nothing, and is only logged.
func (h *Hints) compactLocked() {
	live := 0
	for _, keys := range h.byReplica {
		live += len(keys)
	}
	if !h.Journal.needsCompaction(live) {
		return
	}
	records := make([]hintRecord, 0, live)
	for name, keys := range h.byReplica {
		for key, cell := range keys {
			records = append(records, hintRecord{For: []string{name}, Key: key, Cell: &cell})
		}
	}
	if err := h.Journal.rewrite(records); err != nil {
		slog.Warn("hints not compacted", "reason", err)
	}
}
