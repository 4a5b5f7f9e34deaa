package waitlist

import (
	"sync"
	"sync/atomic"

	"github.com/waitlist-go/waitlist/internal/guard"
)

// Session is a set of requests that end together. The requests may be in any number of lists.
// [InSession] puts a request in a session.
//
// Create a Session for each client connection, or for each term of leadership if a list outlives
// the term. A leader calls [Session.End] when it steps down, before it applies or commits another
// leader's entries.
//
// The zero value is ready to use. A Session must not be copied.
type Session struct {
	claim sync.Once // the first End claims all requests

	mu    sync.Mutex
	first *membership // a doubly linked list
	len   int
	ended atomic.Pointer[error] // nil until End; written under mu
}

// membership is one request in one session.
type membership struct {
	// Immutable once the request is parked.
	session *Session    // nil if the request has no session
	also    *membership // the request's next session

	// Guarded by session.mu; nil while not in the session.
	member     member
	prev, next *membership
}

// member is a waiter of any list.
type member interface{ endSession(*sessionEnd) }

// sessionEnd is the state of one Session.End, with a batch for each list.
type sessionEnd struct {
	err      error
	batches  []anyBatch
	byEngine map[any]anyBatch
}

type anyBatch interface {
	wake()
	finish() int
}

// End ends every request in the session as [EndSession], in no particular order, and returns the
// number of requests that it ended. The error of those requests matches [ErrSessionEnded] and
// cause. Later requests in the session are rejected with that error. End wakes the Waits before it
// runs any callback.
//
// End may be called more than once, from any goroutine or callback. The cause of the first call
// applies. No call returns while a request is still parked in the session.
//
// The cause is not copied, and must not change, even after the requests have ended.
//
// End does not wait for callbacks that run on other goroutines. A request that an Ack has just
// claimed is no longer in the session, and its callback may run after End returns. Wait for such
// callbacks before you release anything that they use. The simplest way is to give each term its
// own list, close that list and wait for its Done channel. If the list must outlive the term, copy
// the example of this method.
func (s *Session) End(cause error) (ended int) {
	end := &sessionEnd{err: caused(ErrSessionEnded, cause)}
	woken, finished := 0, 0
	guard.Finish(func() {
		s.claim.Do(func() { s.claimAll(end) })
		for ; woken < len(end.batches); woken++ {
			end.batches[woken].wake()
		}
		for ; finished < len(end.batches); finished++ {
			ended += end.batches[finished].finish()
		}
	}, nil)
	return ended
}

// claimAll closes the session and claims its requests. The only user code that claimAll runs is a
// list's clock.
//
// Shards are locked before sessions, so the session must be unlocked between take and endSession.
// If the request ends in that interval, its waiter is pinned, and endSession does nothing.
// test/spec/session.pml models this.
func (s *Session) claimAll(end *sessionEnd) {
	err := end.err // a copy, so that the session does not keep the batches alive
	s.mu.Lock()
	s.ended.Store(&err)
	s.mu.Unlock()
	end.byEngine = map[any]anyBatch{}
	guard.Finish(func() {
		for m := s.take(); m != nil; m = s.take() {
			m.endSession(end)
		}
	}, nil)
}

// Len returns the number of requests in the session.
func (s *Session) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.len
}

// take removes one request from the session, or returns nil.
func (s *Session) take() (who member) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.first; m != nil {
		who = m.member
		s.unlinkLocked(m)
	}
	return who
}

func (s *Session) unlinkLocked(m *membership) {
	if m.prev == nil {
		s.first = m.next
	} else {
		m.prev.next = m.next
	}
	if m.next != nil {
		m.next.prev = m.prev
	}
	m.prev, m.next, m.member = nil, nil, nil
	s.len--
}

func (m *membership) init(first *Session, more []*Session) {
	m.session = first
	for _, s := range more {
		m.also = &membership{session: s}
		m = m.also
	}
}

// rejection returns the error for the first of a request's sessions that has ended, or nil.
func (m *membership) rejection() error {
	for ; m != nil; m = m.also {
		if ended := m.session.ended.Load(); ended != nil {
			return &rejection{*ended}
		}
	}
	return nil
}

// enter puts a request into its sessions. If one of the sessions has ended, enter stops there and
// reports false.
func (m *membership) enter(who member) bool {
	for ; m != nil; m = m.also {
		s := m.session
		s.mu.Lock()
		if s.ended.Load() != nil {
			s.mu.Unlock()
			return false
		}
		m.member, m.next = who, s.first
		if m.next != nil {
			m.next.prev = m
		}
		s.first = m
		s.len++
		s.mu.Unlock()
	}
	return true
}

// leave takes a request out of its sessions, and reports whether it was still in all of them.
func (m *membership) leave() (intact bool) {
	for intact = true; m != nil; m = m.also {
		m.session.mu.Lock()
		if m.member != nil {
			m.session.unlinkLocked(m)
		} else {
			intact = false
		}
		m.session.mu.Unlock()
	}
	return intact
}
