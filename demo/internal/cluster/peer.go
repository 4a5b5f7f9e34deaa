package cluster

import (
	"sync/atomic"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// A Peer is the feed of one follower's connection: new writes, and hints.
type Peer struct {
	Outbox *wire.Outbox[wire.Op] // new writes
	Hints  *Hints                // what it did not ack in time
	batch  int                   // writes in a frame
	turn   bool                  // hints go first; used only by the connection's writer
	Down   atomic.Bool           // it gets no new writes, only hints
}

func NewPeer(batch, keep, hintLimit int) *Peer {
	box := wire.NewOutbox(wire.OutboxBytes, func(buf []byte, items []wire.Op) ([]byte, int) {
		taken := wire.Fit(items, batch)
		return wire.AppendOps(buf, wire.KindStore, items[:taken]), taken
	})
	return &Peer{Outbox: box, Hints: newHints(hintLimit, keep, box.Ready), batch: batch}
}

// Next takes new writes and hints by turns, so that neither waits for the other.
func (p *Peer) Next(buf []byte) []byte {
	p.turn = !p.turn
	first, second := p.Outbox.Next, p.nextHint
	if p.turn {
		first, second = second, first
	}
	if out := first(buf); len(out) > len(buf) {
		return out
	}
	return second(buf)
}

func (p *Peer) nextHint(buf []byte) []byte { return p.Hints.Next(buf, p.batch) }

func (p *Peer) Wake() <-chan struct{} { return p.Outbox.Wake() }
