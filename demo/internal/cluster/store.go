package cluster

import (
	"errors"
	"maps"
	"sync"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// MaxValue is the longest value that a store takes. A longer one is rejected by
// every peer, and so the write's quorum becomes unreachable at once.
const MaxValue = 4 << 10

var (
	ErrTooLong  = errors.New("the value is too long for this store")
	errTooLarge = errors.New("key and value are too large for one write")
)

// Sendable reports whether the write goes into a frame to a peer. A leader asks
// before it parks a write: what cannot be sent is rejected.
func Sendable(o wire.Op) error {
	if o.Size() > wire.MaxOp {
		return errTooLarge
	}
	return nil
}

// A Store is what one node holds: every write under its request id or log
// index. It outlives its node, for inspection.
type Store struct {
	keep uint64 // how many of the newest writes it keeps; 0: all

	mu     sync.Mutex
	writes map[uint64]wire.Op
	top    uint64 // the highest id that it was given
	floor  uint64 // Invariant: no id in writes is at or below it
	prefix uint64 // Invariant: it was given all of 1 to prefix, or told to skip them
}

func NewStore(keep int) *Store {
	return &Store{keep: uint64(keep), writes: make(map[uint64]wire.Op)}
}

// Validate reports whether the store takes the write; all stores agree.
func (s *Store) Validate(o wire.Op) error {
	if len(o.Value) > MaxValue {
		return ErrTooLong
	}
	return Sendable(o)
}

// Put stores one write. A write that comes twice is stored once.
func (s *Store) Put(o wire.Op) error {
	if err := s.Validate(o); err != nil {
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

// Extend stores entries of the log and returns the index up to which the store
// holds everything. Entries may come early, late and twice: those behind a gap
// are kept, and count once the gap is filled.
func (s *Store) Extend(entries []wire.Op) (prefix uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		s.addLocked(e)
	}
	return s.advanceLocked()
}

// Skip tells the store that the leader no longer has the log up to index.
func (s *Store) Skip(index uint64) (prefix uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.prefix {
		s.forgetLocked(index)
		s.prefix = index
	}
	return s.advanceLocked()
}

func (s *Store) addLocked(o wire.Op) {
	if o.ID > s.floor {
		s.writes[o.ID] = o
		s.top = max(s.top, o.ID)
	}
}

// advanceLocked moves the prefix to the next gap, and forgets what lies before it
// and is old.
func (s *Store) advanceLocked() uint64 {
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

func (s *Store) forgetLocked(to uint64) {
	if to-min(to, s.floor) > uint64(len(s.writes)) {
		maps.DeleteFunc(s.writes, func(id uint64, _ wire.Op) bool { return id <= to })
		s.floor = to
	}
	for ; s.floor < to; s.floor++ {
		delete(s.writes, s.floor+1)
	}
}

func (s *Store) Get(id uint64) (wire.Op, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.writes[id]
	return o, ok
}

func (s *Store) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.writes)
}

// Compare counts the writes that another store lacks or has otherwise, and those
// that only the other has. What one of them may have forgotten does not count.
func (s *Store) Compare(other *Store) (missing, more int) {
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

// Oldest is the highest id that the store may have forgotten.
func (s *Store) Oldest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.floor
}
