package cluster

import (
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// maxAhead is how many entries a follower is sent beyond what it has acked.
const maxAhead = 4096

// Log is the leader's log, which its cursors send to the followers.
type Log struct {
	Keep int // how many of the newest entries it keeps at least; 0 is all

	mu   sync.Mutex
	base uint64    // the log begins after this index
	log  []wire.Op // index i is at i-1-base; entries never change
}

// Append adds entries whose ids continue the log, and compacts it in large steps.
func (l *Log) Append(entries ...wire.Op) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Keep > 0 && len(l.log) >= 2*l.Keep {
		old := len(l.log) - l.Keep
		l.base += uint64(old)
		l.log = slices.Clone(l.log[old:]) // cursors may still read the old slice
	}
	l.log = append(l.log, entries...)
}

// Last returns the index of the last entry.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastLocked()
}

func (l *Log) lastLocked() uint64 { return l.base + uint64(len(l.log)) }

// NewCursor returns a cursor that sends up to batch entries in a frame. match returns what its follower has acked.
func (l *Log) NewCursor(batch int, match func() uint64) *Cursor {
	return &Cursor{l: l, batch: batch, match: match, at: 1, ready: make(wire.Signal, 1)}
}

// A Cursor is one follower's place in the log, and the feed of its link.
type Cursor struct {
	l     *Log
	batch int
	match func() uint64
	ready wire.Signal

	// Guarded by l.mu.
	at    uint64 // the next index to send
	acked uint64 // what the follower had acked when Resend last looked
	retry backoff
}

// Rewind goes back to the first entry that the follower has not acked, on a new
// connection.
func (c *Cursor) Rewind() {
	match := c.match()
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	c.retry = backoff{}
	c.rewindLocked(match)
}

func (c *Cursor) rewindLocked(match uint64) {
	c.at = min(c.at, match+1)
	c.ready.Notify()
}

// Resend must be called once in each resend interval. If the follower lacks entries, and has acked
// nothing new for as long as the backoff allows, Resend rewinds the cursor to the first such entry.
func (c *Cursor) Resend() {
	match := c.match()
	c.l.mu.Lock()
	defer c.l.mu.Unlock()
	if c.retry.due(match > c.acked || match == c.l.lastLocked()) {
		c.rewindLocked(match)
	}
	c.acked = match
}

func (c *Cursor) Next(buf []byte) []byte {
	match := c.match()
	c.l.mu.Lock()
	from := max(c.at, match+1)
	if base := c.l.base; from <= base {
		c.at = base + 1
		c.l.mu.Unlock()
		return wire.AppendIDs(buf, wire.KindSkip, base)
	}
	to := min(c.l.lastLocked(), match+maxAhead)
	if from > to {
		c.l.mu.Unlock()
		return buf
	}
	entries := c.l.log[from-1-c.l.base : to-c.l.base]
	entries = entries[:wire.Fit(entries, c.batch)]
	c.at = from + uint64(len(entries))
	c.l.mu.Unlock()
	return wire.AppendOps(buf, wire.KindAppend, entries)
}

func (c *Cursor) Wake() <-chan struct{} { return c.ready }

// Notify wakes the connection after an append or an ack.
func (c *Cursor) Notify() { c.ready.Notify() }
