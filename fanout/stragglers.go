package fanout

import (
	"sync"
	"sync/atomic"
)

// stragglers counts, by peer, the RPCs that have outlived their calls. It keeps nothing for a peer that has none.
type stragglers struct {
	limit   int
	stripes [32]stripe
}

type stripe struct {
	total  atomic.Int64 // the sum of byPeer; below the limit, busy needs no lock
	mu     sync.Mutex
	byPeer map[uint64]int
}

func (s *stragglers) stripe(peer uint64) *stripe { return &s.stripes[peer%uint64(len(s.stripes))] }

func (s *stragglers) add(peer uint64, delta int) {
	st := s.stripe(peer)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.byPeer == nil {
		st.byPeer = map[uint64]int{}
	}
	st.total.Add(int64(delta))
	if n := st.byPeer[peer] + delta; n > 0 {
		st.byPeer[peer] = n
	} else {
		delete(st.byPeer, peer)
	}
}

func (s *stragglers) busy(peer uint64) bool {
	st := s.stripe(peer)
	if st.total.Load() < int64(s.limit) {
		return false
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.byPeer[peer] >= s.limit
}
