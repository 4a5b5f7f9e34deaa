//go:build unix

package main

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// hints are the writes that replicas have missed, kept on disk until they are
// delivered. Only the newest version of a key is owed to a replica, so what is
// pending is bounded by the keys and not by the writes. So is the file.
type hints struct {
	mu      sync.Mutex
	journal *journal[hintRecord]       // guarded by mu
	owed    map[string]map[string]Cell // guarded by mu; by replica and key
}

// hintRecord is a hint on disk, or, without a cell, that it has been delivered.
type hintRecord struct {
	For  []string `json:"for"`
	Key  string   `json:"key"`
	Cell *Cell    `json:"cell,omitempty"`
	Seq  uint64   `json:"seq,omitempty"` // only in version 1; not needed to replay it
}

func openHints(path string) (h *hints, err error) {
	h = &hints{owed: make(map[string]map[string]Cell)}
	if h.journal, err = openJournal(path, h.applyLocked); err != nil {
		return nil, err
	}
	h.tidyLocked()
	return h, nil
}

// add returns once the hints are on disk.
func (h *hints) add(replicas []string, key string, cell Cell) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	owing := slices.DeleteFunc(slices.Clone(replicas), func(name string) bool { return !cell.newer(h.owed[name][key]) })
	if len(owing) == 0 {
		return nil
	}
	r := hintRecord{For: owing, Key: key, Cell: &cell}
	if err := h.journal.append(r, true); err != nil {
		return err
	}
	h.applyLocked(r)
	h.tidyLocked()
	return nil
}

// delivered lets go of a hint, unless a newer one for its key has taken its place.
func (h *hints) delivered(replica, key string, cell Cell) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if cell.newer(h.owed[replica][key]) || h.owed[replica][key].newer(cell) {
		return nil
	}
	r := hintRecord{For: []string{replica}, Key: key}
	h.applyLocked(r)
	// Not synced: if a crash loses this record the hint is delivered twice, which
	// changes nothing.
	err := h.journal.append(r, false)
	h.tidyLocked() // also on a full disk: if this was the last hint, the file is emptied
	return err
}

// pending is a copy of what the replica is owed, by key.
func (h *hints) pending(replica string) map[string]Cell {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.owed[replica])
}

func (h *hints) close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.journal.close()
}

func (h *hints) applyLocked(r hintRecord) {
	for _, name := range r.For {
		if h.owed[name] == nil {
			h.owed[name] = make(map[string]Cell)
		}
		if r.Cell != nil {
			h.owed[name][r.Key] = *r.Cell
		} else {
			delete(h.owed[name], r.Key)
		}
	}
}

// tidyLocked rewrites the file when little of it is still wanted. No hint is lost if that
// fails, so nobody has to know but the log.
func (h *hints) tidyLocked() {
	owed := 0
	for _, keys := range h.owed {
		owed += len(keys)
	}
	if !h.journal.wasteful(owed) {
		return
	}
	records := make([]hintRecord, 0, owed)
	for name, keys := range h.owed {
		for key, cell := range keys {
			records = append(records, hintRecord{For: []string{name}, Key: key, Cell: &cell})
		}
	}
	if err := h.journal.rewrite(records); err != nil {
		slog.Warn("hints not compacted", "reason", err)
	}
}
