// Package sendq numbers the messages of a list, and queues them for each reader of a peer.
//
// A queue is only a cache, because the list has every message that must still be sent. A queue that
// is full or too old is therefore dropped whole. Its reader then gets a [Gap], and looks up the
// messages of that gap in the list. A new queue begins with such a gap. test/spec/outbox.pml models
// this.
package sendq

import (
	"cmp"
	"slices"
	"sync"
)

// Seq is the position of a message in the order of a list, from 1 up.
type Seq uint64

// A Message is a value to send, with its size in bytes.
type Message struct {
	Value any
	Size  int
}

// A Gap is the messages in (After, Last], which a queue did not keep. The zero value is empty.
type Gap struct{ After, Last Seq }

// Queues holds the send queues of one list. The zero value has no queues. The queues share mu, so
// every peer sees the messages in one order. No other lock is taken while mu is held.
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
	limit Amount
	ready chan struct{} // has room for one signal

	// Guarded by all.mu.
	items   []item // sorted by seq
	head    int    // the items before it are removed
	held    Amount // the items that are not removed
	taken   Seq    // the reader has taken everything up to here, as messages or as a gap
	dropped bool   // nothing is queued until the reader has taken the gap
	waiting bool   // the reader found nothing, and needs a signal
	unkept  uint64 // messages that were dropped, or not queued because of that
}

type item struct {
	seq   Seq
	value any
	size  int // or removed
}

// removed is the size of an item that was taken or recalled.
const removed = -1

// Last returns the number of the latest message.
func (qs *Queues) Last() Seq {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.last
}

// Post numbers a message, and appends it to every queue of these peers.
func (qs *Queues) Post(peers []uint64, m Message) Seq {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.last++
	for _, peer := range peers {
		for _, q := range qs.byPeer[peer] {
			q.pushLocked(m, qs.last)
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

// Open returns a queue that holds messages for peer up to limit, and the gap of all messages so
// far.
func (qs *Queues) Open(peer uint64, limit Amount) (*Queue, Gap) {
	q := &Queue{all: qs, peer: peer, limit: limit, ready: make(chan struct{}, 1)}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.byPeer == nil {
		qs.byPeer = map[uint64][]*Queue{}
	}
	qs.byPeer[peer] = append(qs.byPeer[peer], q)
	return q, q.resumeLocked()
}

// OpenCounter returns a queue that keeps no message, and so counts each one for peer as dropped.
func (qs *Queues) OpenCounter(peer uint64) *Queue {
	q, _ := qs.Open(peer, Amount{})
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q.dropped = true
	return q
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

// Take removes the oldest messages, up to limit, and appends their values to batch. If the queue
// was dropped, Take returns a gap instead. The reader must send the messages of the gap before it
// calls Take again. If Take returns neither messages nor a gap, wait for [Queue.Ready].
func (q *Queue) Take(batch []any, limit Amount) ([]any, Gap) {
	q.all.mu.Lock()
	defer q.all.mu.Unlock()
	if q.dropped {
		return batch, q.resumeLocked()
	}
	q.waiting = q.held.Messages == 0
	var moved Amount
	for rest := q.items[q.head:]; len(rest) > 0; rest = rest[1:] {
		if it := &rest[0]; it.size != removed {
			if !moved.Fits(it.size, limit) {
				q.head = len(q.items) - len(rest)
				return batch, Gap{}
			}
			batch, moved, q.taken = append(batch, it.value), moved.Plus(it.size), it.seq
			q.removeLocked(it)
		}
	}
	q.items, q.head = q.items[:0], 0
	return batch, Gap{}
}

// Ready receives a signal when a message arrives after Take has found none.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

// A Backlog describes what a reader has yet to take.
type Backlog struct {
	Oldest  Seq    // its first message, or 0 if it is empty
	Last    Seq    // the latest message of the list, for any peer
	Dropped uint64 // how many messages the queue has not kept, since it was opened
	Skipped uint64 // how many the reader has found in a gap, and then not sent; the reader sets it
	Awaited uint64 // how many the reader took from a gap for parked requests; the reader sets it
}

// Reaches reports whether the backlog goes back as far as seq.
func (b Backlog) Reaches(seq Seq) bool { return b.Oldest != 0 && b.Oldest <= seq }

// Backlog describes the queue. A gap counts as if it held messages, because only the reader can
// find out whether any of its messages are still in the list.
func (q *Queue) Backlog() Backlog {
	q.all.mu.Lock()
	defer q.all.mu.Unlock()
	return Backlog{Oldest: q.oldestLocked(), Last: q.all.last, Dropped: q.unkept}
}

// Drop replaces the messages in the queue, if there are any, by a gap.
func (q *Queue) Drop() {
	q.all.mu.Lock()
	defer q.all.mu.Unlock()
	if q.held.Messages > 0 {
		q.dropLocked()
	}
}

func (q *Queue) oldestLocked() Seq {
	if q.dropped {
		return q.taken + 1
	}
	for ; q.head < len(q.items); q.head++ {
		if it := q.items[q.head]; it.size != removed {
			return it.seq
		}
	}
	return 0
}

// dropLocked drops a queue that has messages. The gap begins at the first of those messages, so
// that dropping does not make the backlog look older than it was.
func (q *Queue) dropLocked() {
	q.taken = q.oldestLocked() - 1
	q.unkept += uint64(q.held.Messages)
	q.items, q.head, q.held, q.dropped = nil, 0, Amount{}, true
}

func (q *Queue) resumeLocked() Gap {
	gap := Gap{q.taken, q.all.last}
	q.taken, q.dropped = gap.Last, false
	return gap
}

func (q *Queue) pushLocked(m Message, seq Seq) {
	switch {
	case q.dropped:
		q.unkept++
	case !q.held.Fits(m.Size, q.limit):
		q.dropLocked()
		q.unkept++
	default:
		// If the array is full but most of its items are removed, compact it instead of growing it.
		if len(q.items) == cap(q.items) && len(q.items) > 2*q.held.Messages {
			q.items, q.head = slices.DeleteFunc(q.items, func(it item) bool { return it.size == removed }), 0
		}
		q.items = append(q.items, item{value: m.Value, size: m.Size, seq: seq})
		q.held = q.held.Plus(m.Size)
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
	q.held = q.held.minus(it.size)
	it.value, it.size = nil, removed
}
