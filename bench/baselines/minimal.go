package baselines

import (
	"sync"
	"time"
)

// Minimal is a hand-written table that counts acks and expires requests, and nothing else.
type Minimal struct {
	now     Clock
	timeout time.Duration
	shards  [numShards]minimalShard
}

type minimalShard struct {
	mu      sync.Mutex
	pending map[uint64]*minimalEntry
	queue   minimalEntry // head of a ring in arrival order, which is deadline order
	free    *minimalEntry
	numFree int
	_       padding
}

type minimalEntry struct {
	key        uint64
	done       Done
	deadline   time.Duration
	acked      uint32
	prev, next *minimalEntry // next also chains free and expired entries
}

// NewMinimal returns an empty table. Its owner calls Sweep.
func NewMinimal(now Clock, timeout time.Duration) *Minimal {
	m := &Minimal{now: now, timeout: timeout}
	for i := range m.shards {
		m.shards[i].reset()
	}
	return m
}

// Add parks a request.
func (m *Minimal) Add(key uint64, done Done) {
	deadline := m.now() + m.timeout
	s := &m.shards[shardOf(key)]
	s.mu.Lock()
	e := s.free
	if e != nil {
		s.free = e.next
		s.numFree--
	} else {
		e = new(minimalEntry)
	}
	last := s.queue.prev
	*e = minimalEntry{key: key, done: done, deadline: deadline, prev: last, next: &s.queue}
	last.next, s.queue.prev = e, e
	s.pending[key] = e
	s.mu.Unlock()
}

// Ack counts a peer's ack.
func (m *Minimal) Ack(key, peer uint64) {
	s := &m.shards[shardOf(key)]
	s.mu.Lock()
	e := s.pending[key]
	if e != nil {
		e.acked |= 1 << peer
	}
	if e == nil || !isMajority(e.acked) {
		s.mu.Unlock()
		return
	}
	s.removeLocked(e)
	done := e.done
	if s.numFree < maxFree {
		*e = minimalEntry{next: s.free}
		s.free = e
		s.numFree++
	}
	s.mu.Unlock()
	done(key, true)
}

// Sweep ends the requests that are due.
func (m *Minimal) Sweep() {
	now := m.now()
	for i := range m.shards {
		s := &m.shards[i]
		s.mu.Lock()
		due := s.takeDueLocked(now)
		s.mu.Unlock()
		for e := due; e != nil; e = e.next {
			e.done(e.key, false)
		}
	}
}

// takeDueLocked removes the entries that are due, and returns them as a chain.
func (s *minimalShard) takeDueLocked(now time.Duration) (due *minimalEntry) {
	// If even the newest entry is due, dropping the map is cheaper than deleting each key.
	if newest := s.queue.prev; newest != &s.queue && newest.deadline <= now {
		due, newest.next = s.queue.next, nil
		s.reset()
		return due
	}
	tail := &due
	for e := s.queue.next; e != &s.queue && e.deadline <= now; e = s.queue.next {
		s.removeLocked(e)
		e.next = nil
		*tail, tail = e, &e.next
	}
	return due
}

func (s *minimalShard) reset() {
	s.pending = make(map[uint64]*minimalEntry)
	s.queue.prev, s.queue.next = &s.queue, &s.queue
}

func (s *minimalShard) removeLocked(e *minimalEntry) {
	delete(s.pending, e.key)
	e.prev.next, e.next.prev = e.next, e.prev
}
