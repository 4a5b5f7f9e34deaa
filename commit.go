package waitlist

import (
	"github.com/waitlist-go/waitlist/internal/fifo"
	"github.com/waitlist-go/waitlist/internal/guard"
	"github.com/waitlist-go/waitlist/internal/threshold"
)

// Integer is the constraint for log indexes and offsets. An index must never wrap around. If a
// protocol's sequence number can wrap, widen it to 64 bits before you use it as an index.
type Integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// progress computes the watermark of a WatermarkList from its members' acks.
//
// Indexes of any integer type become unsigned distances from start. An index at or below start has
// distance 0.
type progress[I Integer] struct {
	start   I
	mark    uint64 // the watermark as a distance; it never falls
	first   uint64 // acks commit only from this distance on
	last    I      // the end of the log, if bounded
	given   I      // the same as the caller gave it, which may be below the watermark
	bounded bool   // Appended has been called in this term

	rule  *threshold.Rule  // nil before SetQuorum
	match []matchIndex[I]  // by member
	marks *threshold.Marks // match as distances, and their commit index
}

type matchIndex[I Integer] struct {
	index I
	known bool
}

func (p *progress[I]) distance(index I) uint64 {
	if index <= p.start {
		return 0
	}
	return uint64(index) - uint64(p.start)
}

func (p *progress[I]) watermark() I { return p.start + I(p.mark) }

func (p *progress[I]) beyondLog(index I) bool { return p.bounded && index > max(p.last, p.watermark()) }

// member returns the index of a peer among the members, or -1.
func (p *progress[I]) member(peer PeerID) int {
	if p.rule == nil {
		return -1
	}
	return p.rule.Index(uint64(peer))
}

// watermarkTallyLocked fills in a zero Tally for an index. If the list has no quorum, the Tally
// stays zero, because programs compare it with the zero Tally.
func (s *shard[I]) watermarkTallyLocked(t *Tally, index I, v verdict) {
	h := s.engine.holders(index)
	t.rule = h.rule
	t.acked, t.data, t.lagging = h.acked, h.data, h.lagging
	if t.rule != nil {
		t.names, t.end, t.decider = s.engine.names, v.end, v.decider
	}
}

// holding is the part of a Tally that says which members hold an index. It is a type of its own
// because returning a whole Tally is slow.
type holding struct {
	rule    *threshold.Rule
	acked   uint64
	data    *tallyData
	lagging bool
}

// holders returns the members that are known to hold an index.
func (p *progress[I]) holders(index I) holding {
	h := holding{rule: p.rule}
	var word [1]uint64
	set := word[:]
	if len(p.match) > 64 { // too many members for h.acked
		h.data = h.data.clone()
		h.data.acked = make([]uint64, p.rule.Words())
		set = h.data.acked
	}
	for i, m := range p.match {
		if m.known && m.index >= index {
			threshold.Put(set, i)
		} else if m.known {
			h.lagging = true
		}
	}
	h.acked = word[0]
	return h
}

// ack records that peer holds the log up to index, and raises the watermark if a quorum now does.
func (p *progress[I]) ack(index I, peer PeerID) (AckResult, decider) {
	i := p.member(peer)
	switch {
	case i < 0:
		return AckNotMember, noDecider
	case p.beyondLog(index):
		return AckBeyond, noDecider
	case p.match[i].known && index <= p.match[i].index:
		return AckDuplicate, noDecider
	}
	p.match[i] = matchIndex[I]{index, true}
	if p.commit(p.marks.Raise(i, p.distance(index))) {
		return AckDecided, deciderOf(i)
	}
	return AckCounted, noDecider
}

// commit raises the watermark to a commit index of this term, and reports whether it moved.
func (p *progress[I]) commit(to uint64) bool {
	if to < p.first { // a later leader could still replace an entry of an earlier term
		return false
	}
	if to <= p.mark {
		return false
	}
	p.mark = to
	return true
}

func (p *progress[I]) setRule(rule *threshold.Rule, joining map[PeerID]I, names *peerNames) error {
	match := make([]matchIndex[I], len(rule.Members))
	for i, member := range rule.Members {
		peer := PeerID(member)
		index, named := joining[peer]
		switch was := p.member(peer); {
		case was >= 0: // a member that stays keeps its acks
			match[i] = p.match[was]
		case !named: // a new member that is not known to hold anything
		case index < p.watermark():
			return behindError{peer, names, "lies below the watermark"}
		case p.beyondLog(index):
			return behindError{peer, names, "claims more than the log holds"}
		default:
			match[i] = matchIndex[I]{index, true}
		}
	}
	p.rule, p.match = rule, match
	p.recount()
	p.commit(p.marks.Committed())
	return nil
}

func (p *progress[I]) beginTerm(first I) {
	p.first, p.bounded = p.distance(first), false
	clear(p.match)
	p.recount()
}

// cut forgets the log, and the acks, beyond an index.
func (p *progress[I]) cut(last I) {
	p.last, p.given = min(p.last, last), min(p.given, last)
	for i, m := range p.match {
		if m.known {
			p.match[i].index = min(m.index, last)
		}
	}
	p.recount()
}

// withdraw forgets a peer's acks beyond an index. The watermark stays.
func (p *progress[I]) withdraw(peer PeerID, last I) {
	if i := p.member(peer); i >= 0 && p.match[i].known {
		p.match[i].index = min(p.match[i].index, last)
		p.recount()
	}
}

// recount rebuilds marks from match.
func (p *progress[I]) recount() {
	if p.rule == nil {
		return
	}
	held := make([]uint64, len(p.match))
	for i, m := range p.match {
		if m.known {
			held[i] = p.distance(m.index)
		}
	}
	p.marks = threshold.NewMarks(p.rule, held)
}

// completions runs the callbacks of the requests that the watermark reaches, in order. One
// goroutine at a time, the drainer, runs the callbacks. Other goroutines append their calls to the
// backlog. completions is guarded by the shard's lock, and test/spec/drain.pml models it.
type completions[I Integer] struct {
	// draining is true while there is a drainer, even if the backlog is empty. A backlog that is
	// not empty always has a drainer.
	draining bool
	backlog  fifo.Queue[queuedCall[I]]
}

// queuedCall is a call that has moved from its batch to the backlog. Once the batch has read the
// clock, now holds that reading and timed is true.
type queuedCall[K comparable] struct {
	call  call[K]
	now   int64
	timed bool
}

// drainLimit is how many calls a drainer takes from the backlog before it starts a goroutine for
// the rest.
const drainLimit = 256

// completeAndUnlock ends the entries up to the watermark, and returns how many.
func (c *completions[I]) completeAndUnlock(s *shard[I], watermark I, by decider) int {
	var b batch[I]
	b.engine = s.engine
	for s.entries.Len() > 0 {
		ref, index := s.entries.First()
		if index > watermark {
			break
		}
		s.endLocked(&b, ref, verdict{end: EndReached, decider: by})
	}
	switch {
	case b.stage == noCall: // no callback, so there is no order to keep; Waits may need waking
		s.compactAndUnlock()
		b.finish()
	case c.draining: // callbacks of lower indexes are running, and ours must follow them
		c.enqueueAndUnlock(s, &b)
	default: // become the drainer
		c.draining = true
		s.compactAndUnlock()
		c.drain(s, &b)
	}
	return b.claimed
}

// enqueueAndUnlock moves the calls of a batch to the drainer's backlog, and wakes the batch's
// Waits.
func (c *completions[I]) enqueueAndUnlock(s *shard[I], b *batch[I]) {
	for ; b.next(); b.stage = noCall {
		c.backlog.Push(&s.engine.pools.backlogs).call = b.call
	}
	s.compactAndUnlock()
	b.finish()
	if !s.engine.reportsClaimTime() {
		return
	}
	// finish has read the clock, which was not possible under the lock. Give that time to the calls
	// that are still queued, so that their wait for the drainer does not count as time parked.
	s.mu.Lock()
	defer s.mu.Unlock()
	for q := range c.backlog.Backward {
		if q.timed {
			break
		}
		q.now, q.timed = b.now, true
	}
}

// drain delivers a batch and then the backlog. The caller is the drainer.
func (c *completions[I]) drain(s *shard[I], b *batch[I]) {
	taken, more := 0, true
	guard.Finish(func() {
		for ; more; taken++ {
			b.run()
			more = c.take(s, b, taken < drainLimit)
		}
	}, func(value any) bool { return b.caught(value) })
}

// take moves the next call of the backlog into b. If it reports false, the caller is no longer the
// drainer.
func (c *completions[I]) take(s *shard[I], b *batch[I], willing bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.backlog.Empty() {
		c.draining = false
		return false
	}
	if !willing { // the caller has run its share, and a new goroutine becomes the drainer
		s.engine.hold() // succeeds, because calls are outstanding
		go func() {
			defer s.engine.release()
			c.drain(s, &batch[I]{engine: s.engine})
		}()
		return false
	}
	var q queuedCall[I]
	c.backlog.Pop(&s.engine.pools.backlogs, &q)
	b.call, b.stage, b.now = q.call, toSubmit, q.now
	b.needsTime = !q.timed && s.engine.reportsClaimTime() // it was queued only just now
	return true
}
