package pipeline

import (
	"context"
	"fmt"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/link"
	"github.com/waitlist-go/waitlist/internal/sendq"
)

// logStream is the stream of a RunLog. It sends the log on one LogConn.
//
// Its traffic counts indexes in place of messages. The count begins at what the follower was known
// to have stored before this connection, so a first report above that counts as a response.
type logStream[I waitlist.Integer] struct {
	// Immutable.
	*follower[I]
	conn    LogConn[I]
	base    I
	drained chan struct{} // signals, if draining, that the follower has all that was sent

	// Used only by send.
	committed  I // what Commit was last given
	everCommit bool

	// Only send writes sent, and only receive writes stored, so each may read its own without the
	// lock. No other lock is taken under it.
	mu           sync.Mutex
	sent, stored I
	frames       uint64
	sending      bool // a call of Send or Commit is in progress, or the first Send is about to be
	draining     bool
}

func newLogStream[I waitlist.Integer](f *follower[I], conn LogConn[I], base, first I) *logStream[I] {
	f.feed.WatchCommits(conn.Commit != nil)
	s := &logStream[I]{follower: f, conn: conn, base: base, drained: make(chan struct{}, 1), sent: first, stored: first}
	s.sending = f.feed.Position().End > first
	if !s.sending {
		s.frames = 1 // the first report of a follower that lacks nothing is a heartbeat
	}
	return s
}

func (s *logStream[I]) send(ctx context.Context) (more bool, err error) {
	for {
		// These are read before the position, so that the drain includes the last entry and commit.
		done := isClosed(s.listDone)
		caughtUp := done && s.beginDrain()
		at := s.feed.Position()
		if !at.Known {
			<-ctx.Done() // the feed has stopped, so the RunLog is stopping
		}
		if ctx.Err() != nil {
			return false, nil
		}

		committed := min(at.Watermark, s.sent)
		commit := s.conn.Commit != nil && (!s.everCommit || committed > s.committed)
		if commit || at.End > s.sent {
			err := s.write(commit, committed, at.End)
			s.check(err)
			return err == nil, err
		}
		if caughtUp {
			return false, nil
		}

		nextPhase := s.listDone
		if done {
			nextPhase = s.drained
		}
		select {
		case <-s.feed.Changed():
		case <-nextPhase:
		case <-ctx.Done():
		}
	}
}

// beginDrain makes receive signal drained. It reports whether the follower has already stored all
// that was sent.
func (s *logStream[I]) beginDrain() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draining = true
	return s.stored >= s.sent
}

// write calls Commit if asked to, and then Send if the log goes beyond what has been sent. Doing
// both in one turn keeps either from starving the other.
func (s *logStream[I]) write(commit bool, committed, end I) error {
	s.mu.Lock()
	s.sending = true
	s.mu.Unlock()

	if commit {
		if err := s.conn.Commit(committed); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		s.committed, s.everCommit = committed, true
	}
	sent := s.sent
	if end > s.sent {
		var err error
		if sent, err = s.conn.Send(s.sent, end); err != nil {
			return fmt.Errorf("send: %w", err)
		}
		if sent <= s.sent || sent > end {
			return fmt.Errorf("send: Send(%d, %d) returned %d, which is not in that range", s.sent, end, sent)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.sent, s.sending = sent, false
	if s.stored >= sent {
		s.frames++ // the connection owed nothing but the return of these calls
	}
	return nil
}

func (s *logStream[I]) receive() error {
	stored, err := s.conn.Recv()
	if err == nil && stored > s.stored {
		err = s.report(stored)
	}
	if err != nil {
		s.check(err)
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	// A heartbeat counts only while nothing is owed, since a follower whose disk hangs may still
	// send heartbeats.
	if stored > s.stored || !s.trafficLocked().Owing() {
		s.frames++
	}
	s.stored = max(s.stored, stored)
	if s.draining && s.stored >= s.sent {
		select {
		case s.drained <- struct{}{}:
		default:
		}
	}
	return nil
}

func (s *logStream[I]) close() { _ = s.conn.Close() }

// count returns the number of indexes from base up to index.
func (s *logStream[I]) count(index I) uint64 { return uint64(max(index, s.base)) - uint64(s.base) }

func (s *logStream[I]) traffic() link.Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.trafficLocked()
}

func (s *logStream[I]) trafficLocked() link.Traffic {
	return link.Traffic{Sent: s.count(max(s.sent, s.stored)), Answered: s.count(s.stored), Frames: s.frames, Sending: s.sending}
}

func (s *logStream[I]) backlog() sendq.Backlog {
	sent := sendq.Seq(s.traffic().Sent)
	b := sendq.Backlog{Last: sendq.Seq(s.count(s.feed.Position().End))}
	if b.Last > sent {
		b.Oldest = sent + 1
	}
	return b
}

func (s *logStream[I]) shedder() *shedder { return nil }
func (s *logStream[I]) learner() bool     { return !s.feed.Position().Member }

func (s *logStream[I]) unconfirmed() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("the log after index %d", s.stored)
}
