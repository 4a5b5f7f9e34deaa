package main

import (
	"errors"
	"maps"
	"sync"
)

// maxValue is the longest value that a store takes. A longer one is refused by
// every peer, and so the write's quorum becomes unreachable at once.
const maxValue = 4 << 10

var (
	errTooLong  = errors.New("the value is too long for this store")
	errTooLarge = errors.New("key and value are too large for one write")
)

// sendable says whether the write goes into a frame to a peer. A leader asks
// before it parks a write: what cannot be sent is refused.
func sendable(o op) error {
	if o.size() > maxOp {
		return errTooLarge
	}
	return nil
}

// A store is what one node holds: every write under its correlation id or log
// index. It outlives its node, for inspection.
type store struct {
	keep uint64 // how many of the newest writes it keeps; 0: all

	mu     sync.Mutex
	writes map[uint64]op
	top    uint64 // the highest id that it was given
	floor  uint64 // Invariant: no id in writes is at or below it
	prefix uint64 // Invariant: it was given all of 1 to prefix, or told to skip them
}

func newStore(keep int) *store {
	return &store{keep: uint64(keep), writes: make(map[uint64]op)}
}

// admits says whether the store takes the write; all stores agree.
func (s *store) admits(o op) error {
	if len(o.value) > maxValue {
		return errTooLong
	}
	return sendable(o)
}

// put stores one write. A write that comes twice is stored once.
func (s *store) put(o op) error {
	if err := s.admits(o); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addLocked(o)
	if s.keep > 0 && s.top > s.keep {
		s.forgetLocked(s.top - s.keep)
	}
	return nil
}

// extend stores entries of the log and returns the index up to which the store
// holds everything. Entries may come early, late and twice: those behind a gap
// are kept, and count once the gap is filled.
func (s *store) extend(entries []op) (prefix uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		s.addLocked(e)
	}
	return s.advanceLocked()
}

// skip tells the store that the leader no longer has the log up to index.
func (s *store) skip(index uint64) (prefix uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.prefix {
		s.forgetLocked(index)
		s.prefix = index
	}
	return s.advanceLocked()
}

func (s *store) addLocked(o op) {
	if o.id > s.floor {
		s.writes[o.id] = o
		s.top = max(s.top, o.id)
	}
}

// advanceLocked moves the prefix to the next gap, and forgets what lies before it
// and is old.
func (s *store) advanceLocked() uint64 {
	for {
		if _, ok := s.writes[s.prefix+1]; !ok {
			break
		}
		s.prefix++
	}
	if s.keep > 0 && s.prefix > s.keep {
		s.forgetLocked(s.prefix - s.keep)
	}
	return s.prefix
}

func (s *store) forgetLocked(to uint64) {
	if to-min(to, s.floor) > uint64(len(s.writes)) {
		maps.DeleteFunc(s.writes, func(id uint64, _ op) bool { return id <= to })
		s.floor = to
	}
	for ; s.floor < to; s.floor++ {
		delete(s.writes, s.floor+1)
	}
}

func (s *store) get(id uint64) (op, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.writes[id]
	return o, ok
}

func (s *store) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.writes)
}

// compare counts the writes that another store lacks or has otherwise, and those
// that only the other has. What one of them may have forgotten does not count.
func (s *store) compare(other *store) (missing, more int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	other.mu.Lock()
	defer other.mu.Unlock()
	floor := max(s.floor, other.floor)
	for id, o := range s.writes {
		if held, ok := other.writes[id]; id > floor && (!ok || held != o) {
			missing++
		}
	}
	for id := range other.writes {
		if _, ok := s.writes[id]; id > floor && !ok {
			more++
		}
	}
	return missing, more
}

// oldest is the highest id that the store may have forgotten.
func (s *store) oldest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.floor
}
