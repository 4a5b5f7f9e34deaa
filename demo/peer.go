package main

import "sync/atomic"

// A peer is what the coordinator has for one of the others, and the feed of the
// connection to it.
type peer struct {
	box   *outbox[op] // new writes
	hints *hints      // what it did not ack in time
	batch int         // writes in a frame
	turn  bool        // of the hints; used by the connection's pump only
	down  atomic.Bool // it gets no new writes, only hints
}

func newPeer(batch, keep, hintLimit int) *peer {
	box := newOutbox(boxBytes, func(buf []byte, items []op) ([]byte, int) {
		taken := fit(items, batch)
		return appendOps(buf, kindStore, items[:taken]), taken
	})
	return &peer{box: box, hints: newHints(hintLimit, keep, box.ready), batch: batch}
}

// next takes new writes and hints by turns, so that neither waits for the other.
func (p *peer) next(buf []byte) []byte {
	p.turn = !p.turn
	first, second := p.box.next, p.nextHint
	if p.turn {
		first, second = second, first
	}
	if out := first(buf); len(out) > len(buf) {
		return out
	}
	return second(buf)
}

func (p *peer) nextHint(buf []byte) []byte { return p.hints.next(buf, p.batch) }

func (p *peer) wake() <-chan struct{} { return p.box.wake() }
