// Package finite models a replica that has a finite speed and commits in groups, for tests that run
// in a synctest bubble.
package finite

import (
	"context"
	"sync"
	"time"
)

// A Server passes each request through two stages:
//
//	work    one request at a time, in the order of arrival
//	commit  all the requests whose work is done, as one group, while the work continues
//
// Like a real server, it finishes a request even if the sender has given up. A change of speed also
// applies to the requests that are queued. The zero Server takes no time for either stage. A Server
// runs on timers, so a test need not stop it.
type Server struct {
	mu          sync.Mutex
	workTime    time.Duration // of a request whose cost is 1
	commitTime  time.Duration
	frozenUntil time.Time
	working     []request // the first is in progress
	committing  []request // a prefix is in progress
}

type request struct {
	cost float64
	done func()
}

// NewServer returns a server that works on that many requests a second, and commits at once.
func NewServer(perSecond float64) *Server {
	s := new(Server)
	s.SetSpeed(perSecond)
	return s
}

// SetSpeed sets how many requests of cost 1 the server works on in a second.
func (s *Server) SetSpeed(perSecond float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.workTime = time.Duration(float64(time.Second) / perSecond)
}

// SetCommitTime sets how long a commit takes, whatever the size of its group.
func (s *Server) SetCommitTime(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.commitTime = d
}

// Freeze keeps the server from finishing any work or commit for d.
func (s *Server) Freeze(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.frozenUntil = time.Now().Add(max(d, time.Until(s.frozenUntil)))
}

// Len returns the number of requests that the server has not finished.
func (s *Server) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.working) + len(s.committing)
}

// Submit queues a request that takes cost times the usual work. The server calls done once the
// request is committed. Those calls come one at a time, in the order of the requests.
func (s *Server) Submit(cost float64, done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.working = append(s.working, request{cost, done})
	if len(s.working) == 1 {
		s.startWorkLocked()
	}
}

// Serve submits a request, and waits until the request is committed or ctx ends.
func (s *Server) Serve(ctx context.Context, cost float64) error {
	committed := make(chan struct{})
	s.Submit(cost, func() { close(committed) })
	select {
	case <-committed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Server) startWorkLocked() {
	s.after(time.Duration(s.working[0].cost*float64(s.workTime)), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.committing = append(s.committing, s.working[0])
		if len(s.committing) == 1 {
			s.startCommitLocked()
		}
		s.working = s.working[1:]
		if len(s.working) > 0 {
			s.startWorkLocked()
		}
	})
}

func (s *Server) startCommitLocked() {
	group := s.committing
	s.after(s.commitTime, func() {
		for _, r := range group {
			r.done()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.committing = s.committing[len(group):]
		if len(s.committing) > 0 {
			s.startCommitLocked()
		}
	})
}

// after calls f on another goroutine, once d has passed and the server is not frozen.
func (s *Server) after(d time.Duration, f func()) {
	unlessFrozen := func() {
		s.mu.Lock()
		frozenFor := time.Until(s.frozenUntil)
		s.mu.Unlock()
		if frozenFor > 0 {
			s.after(frozenFor, f)
			return
		}
		f()
	}
	if d <= 0 { // a timer that is already due can crash a bubble under the race detector
		go unlessFrozen()
		return
	}
	time.AfterFunc(d, unlessFrozen)
}
