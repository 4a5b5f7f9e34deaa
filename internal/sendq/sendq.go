// Package sendq numbers the messages of a list, and queues them for each reader of a peer.
//
// A queue is only a cache. The list has every message that must still be sent, so a full queue is dropped whole, and its
// reader gets a [Gap] to look up in the list instead. A new queue begins with such a gap. test/spec/outbox.pml models this.
package sendq

import (
	"cmp"
	"slices"
	"sync"
)

// Seq is the position of a message in the order of a list, from 1 up.
type Seq uint64

// A Gap is the messages in (After, Last], which a queue did not keep. The zero value is empty.
type Gap struct{ After, Last Seq }

// Queues is the send queues of one list. The zero value has none. No other lock is taken under its own.
type Queues struct {
	mu     sync.Mutex
	last   Seq
	byPeer map[uint64][]*Queue
}

// A Queue has the messages for one reader.
type Queue struct {
	// Immutable.
	all   *Queues
	peer  uint64
	limit int
	ready chan struct{} // has room for one signal

	// Guarded by all.mu.
	items   []item // sorted by seq
	head    int    // the items before it have been taken
	held    int    // how many items are not removed
	taken   Seq    // the reader has all up to here, as messages or as a gap
	dropped bool   // nothing is queued until the reader has taken the gap
	waiting bool   // the reader found nothing, and needs a signal
}

type item struct {
	seq     Seq
	value   any
	removed bool // taken or recalled
}

// Last returns the number of the latest message.
func (qs *Queues) Last() Seq {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.last
}

// Post numbers a message, and appends it to every queue of these peers.
func (qs *Queues) Post(peers []uint64, value any) Seq {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.last++
	for _, peer := range peers {
		for _, q := range qs.byPeer[peer] {
			q.pushLocked(item{seq: qs.last, value: value})
		}
	}
	return qs.last
}

// Recall removes a message from the queues that still have it. peers must be those given to Post.
func (qs *Queues) Recall(peers []uint64, seq Seq) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, peer := range peers {
		for _, q := range qs.byPeer[peer] {
			q.recallLocked(seq)
		}
	}
}

// Open returns a queue that holds up to limit messages for peer, and the gap of all messages so far.
func (qs *Queues) Open(peer uint64, limit int) (*Queue, Gap) {
	q := &Queue{all: qs, peer: peer, limit: limit, ready: make(chan struct{}, 1)}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.byPeer == nil {
		qs.byPeer = map[uint64][]*Queue{}
	}
	qs.byPeer[peer] = append(qs.byPeer[peer], q)
	return q, q.resumeLocked()
}

// Close stops queuing, and makes the list forget q.
func (q *Queue) Close() {
	qs := q.all
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.byPeer[q.peer] = slices.DeleteFunc(qs.byPeer[q.peer], func(other *Queue) bool { return other == q })
	if len(qs.byPeer[q.peer]) == 0 {
		delete(qs.byPeer, q.peer)
	}
	if len(qs.byPeer) == 0 {
		qs.byPeer = nil // a map does not shrink
	}
}

// Take moves the oldest messages to batch, until that has n. If the queue was dropped, it returns a gap instead, which
// the reader must send before it calls Take again. If it returns neither, wait for [Queue.Ready].
func (q *Queue) Take(batch []any, n int) ([]any, Gap) {
	q.all.mu.Lock()
	defer q.all.mu.Unlock()
	if q.dropped {
		return batch, q.resumeLocked()
	}
	q.waiting = q.held == 0
	for ; q.held > 0 && len(batch) < n; q.head++ {
		if it := &q.items[q.head]; !it.removed {
			batch, q.taken = append(batch, it.value), it.seq
			q.removeLocked(it)
		}
	}
	if q.held == 0 {
		q.items, q.head = q.items[:0], 0
	}
	return batch, Gap{}
}

// Ready receives a signal when a message arrives after Take has found none.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

func (q *Queue) resumeLocked() Gap {
	gap := Gap{q.taken, q.all.last}
	q.taken, q.dropped = gap.Last, false
	return gap
}

func (q *Queue) pushLocked(it item) {
	switch {
	case q.dropped:
	case q.held == q.limit:
		q.items, q.head, q.held, q.dropped = nil, 0, 0, true
	default:
		if len(q.items) == cap(q.items) && len(q.items) > 2*q.held { // most are removed, so reuse their room
			q.items, q.head = slices.DeleteFunc(q.items, func(it item) bool { return it.removed }), 0
		}
		q.items = append(q.items, it)
		q.held++
	}
	if q.waiting {
		q.waiting = false
		select {
		case q.ready <- struct{}{}:
		default:
		}
	}
}

func (q *Queue) recallLocked(seq Seq) {
	rest := q.items[q.head:]
	if i, found := slices.BinarySearchFunc(rest, seq, func(it item, seq Seq) int { return cmp.Compare(it.seq, seq) }); found {
		q.removeLocked(&rest[i])
	}
}

func (q *Queue) removeLocked(it *item) {
	it.value, it.removed = nil, true
	q.held--
}
