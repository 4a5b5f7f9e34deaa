package waitlist

import (
	"cmp"
	"slices"

	"github.com/waitlist-go/waitlist/internal/sendq"
	"github.com/waitlist-go/waitlist/internal/store"
)

// message is the value of an entry's Message option. It is guarded by the shard's lock.
//
// A message is numbered and queued under that lock. A goroutine that reads a number and then locks
// each shard therefore finds every message up to that number, except those whose entries are gone.
// Each shard links its messages in order of number, so that a search for recent messages does not
// visit the older ones.
type message[K comparable] struct {
	sendq.Message
	seq          sendq.Seq // 0 if the entry has no message
	queuedFor    []uint64  // the members at the time of the Add, which SetQuorum does not change
	older, newer *extra[K]
}

// postLocked stores a message in its entry, and queues it for the members' Outbox loops.
func (s *shard[K]) postLocked(x *extra[K], m sendq.Message, members []uint64) {
	x.message.Message, x.message.seq = m, s.engine.queues.Post(members, m)
	x.message.queuedFor, x.message.older = members, s.newestMessage
	if s.newestMessage != nil {
		s.newestMessage.message.newer = x
	}
	s.newestMessage = x
}

// dropMessageLocked removes an entry's message, if it has one. The message stays in the queues that
// already hold it.
func (s *shard[K]) dropMessageLocked(x *extra[K]) {
	m := &x.message
	if m.seq == 0 {
		return
	}
	if m.older != nil {
		m.older.message.newer = m.newer
	}
	if m.newer != nil {
		m.newer.message.older = m.older
	} else {
		s.newestMessage = m.older
	}
	*m = message[K]{}
}

// eachMessage calls visit, under the shard's lock, for each entry that names peer and has a message
// in gap.
func (s *shard[K]) eachMessage(peer PeerID, gap sendq.Gap, visit func(x *extra[K], responded bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for x := s.newestMessage; x != nil && x.message.seq > gap.After; x = x.message.older {
		e := s.entries.Value(x.ref)
		if member := e.rule.Index(uint64(peer)); member >= 0 && x.message.seq <= gap.Last {
			visit(x, e.responded(member))
		}
	}
}

type keyedMessage[K comparable] struct {
	key   K
	value any
	seq   sendq.Seq
}

// outstanding returns the messages that a peer has not responded to, in order. It leaves out the
// messages that are added while it visits the shards, because it could find a later one of those
// and miss an earlier one.
func (eng *engine[K]) outstanding(peer PeerID) (found []keyedMessage[K]) {
	all := sendq.Gap{Last: eng.queues.Last()}
	var ofShard []keyedMessage[K]
	for _, s := range eng.shards {
		s.eachMessage(peer, all, func(x *extra[K], responded bool) {
			key, _ := s.entries.At(x.ref)
			if !responded {
				ofShard = append(ofShard, keyedMessage[K]{key, x.message.Value, x.message.seq})
			}
		})
		// Append outside the lock, because growing found may copy all of it.
		found, ofShard = append(found, ofShard...), ofShard[:0]
	}
	slices.SortFunc(found, func(a, b keyedMessage[K]) int { return cmp.Compare(a.seq, b.seq) })
	return found
}

// messageRef identifies a message, so that it can be loaded later. A messageRef does not keep the
// message in memory.
type messageRef struct {
	seq   sendq.Seq
	shard int
	id    store.ID
}

// messagesIn returns the messages for a peer in gap, in order. With onlyOwed it leaves out those
// that the peer has responded to.
func (eng *engine[K]) messagesIn(gap sendq.Gap, peer PeerID, onlyOwed bool) []messageRef {
	byShard := make([][]messageRef, len(eng.shards))
	for i, s := range eng.shards {
		s.eachMessage(peer, gap, func(x *extra[K], responded bool) {
			if !onlyOwed || !responded {
				byShard[i] = append(byShard[i], messageRef{x.message.seq, i, s.entries.ID(x.ref)})
			}
		})
	}
	found := slices.Concat(byShard...)
	slices.SortFunc(found, func(a, b messageRef) int { return cmp.Compare(a.seq, b.seq) })
	return found
}

// A loadedMessage is a message, and whether its entry was parked when the message was looked up.
type loadedMessage struct {
	sendq.Message
	parked bool
}

// loadMessage returns a message, unless its entry has failed or is gone.
func (eng *engine[K]) loadMessage(r messageRef) (m loadedMessage, ok bool) {
	s := eng.shards[r.shard]
	s.mu.Lock()
	defer s.mu.Unlock()
	_, e := s.entries.FindID(r.id)
	if e == nil || e.extra == nil || e.extra.message.seq != r.seq || e.extra.end.failed() {
		return m, false
	}
	return loadedMessage{e.extra.message.Message, e.parked()}, true
}
