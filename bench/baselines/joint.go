package baselines

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"sync"
	"time"
)

const maxMembers = 9

// Joint is a hand-written table with string keys. Each request needs a majority of its own peers, or of two such sets,
// and reports their payloads. It rejects duplicate keys and has timeouts.
type Joint struct {
	now     Clock
	timeout time.Duration
	seed    maphash.Seed
	entries sync.Pool
	shards  [numShards]jointShard
}

// JointTally is a snapshot of the responses. Its size is fixed, so it needs no allocation.
type JointTally struct {
	Members int
	Peers   [maxMembers]uint64
	Values  [maxMembers]any
	Acked   uint32 // bit i stands for Peers[i]
}

type jointShard struct {
	mu      sync.Mutex
	pending map[string]*jointEntry
	_       padding
}

type jointEntry struct {
	tally    JointTally
	sets     [2]uint32
	deadline time.Duration
	done     func(JointTally, error)
}

// NewJoint returns an empty table. Its owner calls Sweep.
func NewJoint(now Clock, timeout time.Duration) *Joint {
	j := &Joint{now: now, timeout: timeout, seed: maphash.MakeSeed()}
	j.entries.New = func() any { return new(jointEntry) }
	for i := range j.shards {
		j.shards[i].pending = make(map[string]*jointEntry)
	}
	return j
}

func (j *Joint) lock(key string) *jointShard {
	s := &j.shards[maphash.String(j.seed, key)%numShards]
	s.mu.Lock()
	return s
}

// Add parks a request. second may be empty. Together the sets may name up to nine peers.
func (j *Joint) Add(key string, first, second []uint64, done func(JointTally, error)) error {
	e := j.entries.Get().(*jointEntry)
	e.deadline, e.done = j.now()+j.timeout, done
	for set, peers := range [...][]uint64{first, second} {
		for _, peer := range peers {
			t := &e.tally
			i := slices.Index(t.Peers[:t.Members], peer)
			if i < 0 {
				i, t.Peers[t.Members] = t.Members, peer
				t.Members++
			}
			e.sets[set] |= 1 << i
		}
		if bits.OnesCount32(e.sets[set]) < len(peers) {
			return ErrPeers
		}
	}
	s := j.lock(key)
	defer s.mu.Unlock()
	if s.pending[key] != nil {
		return ErrDuplicate
	}
	s.pending[key] = e
	return nil
}

// Ack counts a peer's first ack.
func (j *Joint) Ack(key string, peer uint64, payload any) {
	s := j.lock(key)
	e := s.pending[key]
	if e == nil || !e.ack(peer, payload) {
		s.mu.Unlock()
		return
	}
	delete(s.pending, key)
	s.mu.Unlock()
	e.done(e.tally, nil)
	*e = jointEntry{}
	j.entries.Put(e)
}

func (e *jointEntry) ack(peer uint64, payload any) (reached bool) {
	t := &e.tally
	i := slices.Index(t.Peers[:t.Members], peer)
	if i < 0 || t.Acked&(1<<i) != 0 {
		return false
	}
	t.Acked, t.Values[i] = t.Acked|1<<i, payload
	for _, set := range e.sets {
		if set != 0 && 2*bits.OnesCount32(t.Acked&set) <= bits.OnesCount32(set) {
			return false
		}
	}
	return true
}

// Sweep scans all requests, and ends those that are due.
func (j *Joint) Sweep() {
	now := j.now()
	var due []*jointEntry
	for i := range j.shards {
		s := &j.shards[i]
		s.mu.Lock()
		for key, e := range s.pending {
			if e.deadline <= now {
				due = append(due, e)
				delete(s.pending, key)
			}
		}
		s.mu.Unlock()
	}
	for _, e := range due {
		e.done(e.tally, ErrTimeout)
	}
}
