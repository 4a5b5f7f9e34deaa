package baselines

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The reasons for which [Full] rejects or fails a request.
var (
	ErrPeers       = errors.New("a peer is named twice")
	ErrDuplicate   = errors.New("the key is in use")
	ErrClosed      = errors.New("the table is closed")
	ErrSession     = errors.New("the session has ended")
	ErrUnreachable = errors.New("two peers have nacked")
	ErrTimeout     = errors.New("timed out")
)

// Full is a hand-written table with the duties of a production request: any three peers, responses
// and nacks, a metrics hook, sessions, reminders and a final tally. It also rejects duplicate
// keys, keeps counters, survives panics and can be closed. Callbacks run with no lock held.
type Full struct {
	cfg    FullConfig
	panics atomic.Uint64
	shards [numShards]fullShard
}

// FullConfig configures a [Full]. Since all requests share the durations, its queues need no sorting.
type FullConfig struct {
	Now         Clock
	Timeout     time.Duration // also bounds the wait for stragglers
	RemindEvery time.Duration // positive, if any request has Remind
	OnEnd       func(out Outcome, waited time.Duration)
}

// Request is what Add parks. Only Peers and Done are required.
type Request struct {
	Peers     [3]uint64
	Done      func(Outcome)
	Session   *Session
	Remind    func(Tally)
	OnSettled func(Tally) // after Done has returned, once all peers have responded or at the timeout
}

// Tally is a snapshot of the responses. Its size is fixed, so it needs no allocation.
type Tally struct {
	Peers         [3]uint64
	Acked, Nacked uint32 // bit i stands for Peers[i]
	Values        [3]any // an ack's payload or a nack's error
}

// Outcome is how a request ended.
type Outcome struct {
	Key   uint64
	Err   error
	Since time.Duration
	Tally Tally
}

// Stats are running totals. Ignored counts late, repeated and foreign responses.
type Stats struct{ Added, Reached, Failed, Ignored, Panics uint64 }

// Session groups requests of one table. The zero value is ready to use.
type Session struct {
	mu      sync.Mutex // taken after a shard's
	ended   bool
	entries link
}

type fullShard struct {
	mu                   sync.Mutex
	closed               bool
	pending              map[uint64]*fullEntry
	deadlines, reminders link
	free                 []*fullEntry
	stats                Stats
	_                    padding
}

type entryState uint8

const (
	parked   entryState = iota
	ending              // Done is running, and OnSettled must wait for it
	settling            // waiting for stragglers
)

type fullEntry struct {
	key                               uint64
	state                             entryState
	since, remindAt                   time.Duration
	tally                             Tally
	done                              func(Outcome)
	remind, onSettled                 func(Tally)
	session                           *Session
	byDeadline, byReminder, bySession link
}

// NewFull returns an empty table. Its owner calls Sweep.
func NewFull(cfg FullConfig) *Full {
	f := &Full{cfg: cfg}
	for i := range f.shards {
		f.shards[i].pending = make(map[uint64]*fullEntry)
	}
	return f
}

// Add parks a request. It does not keep r.
func (f *Full) Add(key uint64, r *Request) error {
	if p := &r.Peers; p[0] == p[1] || p[0] == p[2] || p[1] == p[2] {
		return ErrPeers
	}
	now, s := f.cfg.Now(), &f.shards[shardOf(key)]
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if s.pending[key] != nil {
		return ErrDuplicate
	}
	var e *fullEntry
	if last := len(s.free) - 1; last >= 0 {
		e, s.free = s.free[last], s.free[:last]
	} else {
		e = new(fullEntry)
	}
	e.key, e.since, e.tally.Peers, e.done = key, now, r.Peers, r.Done
	e.remind, e.onSettled, e.session = r.Remind, r.OnSettled, r.Session
	if e.session != nil {
		e.session.mu.Lock()
		defer e.session.mu.Unlock()
		if e.session.ended {
			return ErrSession
		}
		e.session.entries.pushBack(&e.bySession, e)
	}
	if e.remind != nil {
		e.remindAt = now + f.cfg.RemindEvery
		s.reminders.pushBack(&e.byReminder, e)
	}
	s.deadlines.pushBack(&e.byDeadline, e)
	s.pending[key] = e
	s.stats.Added++
	return nil
}

// Respond counts a peer's first response: a nack if err is not nil, else an ack with payload.
func (f *Full) Respond(key, peer uint64, payload any, err error) {
	s := &f.shards[shardOf(key)]
	s.mu.Lock()
	switch e := s.pending[key]; {
	case e == nil || !e.tally.record(peer, payload, err):
		s.stats.Ignored++
		s.mu.Unlock()
	case e.state != parked:
		f.settleAndUnlock(s, e)
	case isMajority(e.tally.Acked):
		f.endAndUnlock(s, e, nil)
	case isMajority(e.tally.Nacked):
		f.endAndUnlock(s, e, ErrUnreachable)
	default:
		s.mu.Unlock()
	}
}

func (t *Tally) record(peer uint64, payload any, err error) bool {
	switch i := slices.Index(t.Peers[:], peer); {
	case i < 0 || (t.Acked|t.Nacked)&(1<<i) != 0:
		return false
	case err != nil:
		t.Nacked, t.Values[i] = t.Nacked|1<<i, err
	default:
		t.Acked, t.Values[i] = t.Acked|1<<i, payload
	}
	return true
}

func (f *Full) endAndUnlock(s *fullShard, e *fullEntry, err error) {
	if err == nil {
		s.stats.Reached++
	} else {
		s.stats.Failed++
	}
	e.state = ending
	e.byReminder.remove()
	if e.session != nil {
		e.session.mu.Lock()
		e.bySession.remove()
		e.session.mu.Unlock()
	}
	out, done, settles := Outcome{e.key, err, e.since, e.tally}, e.done, e.onSettled != nil
	if !settles {
		s.removeLocked(e)
	}
	s.mu.Unlock()
	if f.cfg.OnEnd != nil {
		f.protect(func() { f.cfg.OnEnd(out, f.cfg.Now()-out.Since) })
	}
	f.protect(func() { done(out) })
	if settles {
		s.mu.Lock()
		e.state = settling
		f.settleAndUnlock(s, e)
	}
}

// settleAndUnlock calls OnSettled if nothing is left to wait for.
func (f *Full) settleAndUnlock(s *fullShard, e *fullEntry) {
	overdue, complete := e.byDeadline.next == nil, e.tally.Acked|e.tally.Nacked == 0b111
	if e.state != settling || !overdue && !complete {
		s.mu.Unlock()
		return
	}
	tally, onSettled := e.tally, e.onSettled
	s.removeLocked(e)
	s.mu.Unlock()
	f.protect(func() { onSettled(tally) })
}

func (s *fullShard) removeLocked(e *fullEntry) {
	delete(s.pending, e.key)
	e.byDeadline.remove()
	if len(s.free) < maxFree {
		*e = fullEntry{}
		s.free = append(s.free, e)
	}
}

func (f *Full) protect(callback func()) {
	defer func() {
		if recover() != nil {
			f.panics.Add(1)
		}
	}()
	callback()
}

// fail ends the request under key, if it is parked and in that session.
func (f *Full) fail(key uint64, session *Session, err error) {
	s := &f.shards[shardOf(key)]
	s.mu.Lock()
	if e := s.pending[key]; e != nil && e.state == parked && e.session == session {
		f.endAndUnlock(s, e, err)
		return
	}
	s.mu.Unlock()
}

// EndSession fails the session's requests and rejects later ones.
func (f *Full) EndSession(session *Session) {
	session.mu.Lock()
	session.ended = true
	for e := session.entries.front(); e != nil; e = session.entries.front() {
		key := e.key
		session.mu.Unlock()
		f.fail(key, session, ErrSession)
		session.mu.Lock()
	}
	session.mu.Unlock()
}

// Sweep runs the timeouts and reminders that are due.
func (f *Full) Sweep() {
	now := f.cfg.Now()
	for i := range f.shards {
		s := &f.shards[i]
		s.mu.Lock()
		for e := s.deadlines.front(); e != nil && e.since+f.cfg.Timeout <= now; e = s.deadlines.front() {
			f.expireAndUnlock(s, e, ErrTimeout)
			s.mu.Lock()
		}
		for e := s.reminders.front(); e != nil && e.remindAt <= now; e = s.reminders.front() {
			e.byReminder.remove()
			e.remindAt = now + f.cfg.RemindEvery
			s.reminders.pushBack(&e.byReminder, e)
			tally, remind := e.tally, e.remind
			s.mu.Unlock()
			f.protect(func() { remind(tally) })
			s.mu.Lock()
		}
		s.mu.Unlock()
	}
}

// Close fails all requests and rejects later ones. It does not wait for callbacks on other goroutines.
func (f *Full) Close() {
	for i := range f.shards {
		s := &f.shards[i]
		s.mu.Lock()
		s.closed = true
		for e := s.deadlines.front(); e != nil; e = s.deadlines.front() {
			f.expireAndUnlock(s, e, ErrClosed)
			s.mu.Lock()
		}
		s.mu.Unlock()
	}
}

func (f *Full) expireAndUnlock(s *fullShard, e *fullEntry, err error) {
	e.byDeadline.remove()
	if e.state == parked {
		f.endAndUnlock(s, e, err)
	} else {
		f.settleAndUnlock(s, e)
	}
}

// Stats sums the counters of all shards.
func (f *Full) Stats() Stats {
	sum := Stats{Panics: f.panics.Load()}
	for i := range f.shards {
		s := &f.shards[i]
		s.mu.Lock()
		sum.Added += s.stats.Added
		sum.Reached += s.stats.Reached
		sum.Failed += s.stats.Failed
		sum.Ignored += s.stats.Ignored
		s.mu.Unlock()
	}
	return sum
}
