package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// write is one request on its way to a peer.
type write struct {
	key   string
	index uint64 // in the log
}

// A peer simulates a connection to a replica.
type peer struct {
	node  *node
	id    waitlist.PeerID
	name  string
	inbox chan write
	stuck atomic.Bool
}

// inboxSize is how much a connection buffers before it loses writes.
const inboxSize = 4096

func newPeer(n *node, name string) *peer {
	return &peer{node: n, id: n.roster.ID(name), name: name, inbox: make(chan write, inboxSize)}
}

// run is the connection's reader: each response is an ack.
func (p *peer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-p.inbox:
			for p.stuck.Load() {
				if !retry.Sleep(ctx, 10*time.Millisecond) {
					return
				}
			}
			p.node.writes.Ack(w.key, p.id)
			p.node.log.Ack(w.index, p.id)
		}
	}
}

// send never blocks. What a full connection loses times out.
func (p *peer) send(w write) {
	select {
	case p.inbox <- w:
	default:
	}
}

// load issues writes at the configured rate.
func (n *node) load(ctx context.Context) {
	tick := time.NewTicker(time.Second / time.Duration(n.rate))
	defer tick.Stop()
	for index := uint64(1); ; index++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			n.put(index)
		}
	}
}

// put replicates one write: park, then send. A real node would reply to its client in the callbacks.
func (n *node) put(index uint64) {
	w := write{fmt.Sprintf("account-%d@%d", rand.IntN(1000), index), index}
	client := waitlist.Note(fmt.Sprintf("client %d", rand.IntN(20)))
	if n.writes.Add(w.key, n.all, func(waitlist.Outcome[string]) {}, client) != nil {
		return // rejected, so nothing is sent; Stats.Refused counts it
	}
	n.log.Appended(index)
	// An error would come from a closed list only: its owner stops the load first.
	_ = n.log.Add(index, func(waitlist.Outcome[uint64]) {}, client)
	for _, p := range n.peers {
		p.send(w)
	}
}

// injectHangs makes west-1 hang and recover.
func (n *node) injectHangs(ctx context.Context) {
	victim := n.peers[len(n.peers)-1]
	switch n.stuck {
	case "never":
		return
	case "always":
		victim.stuck.Store(true)
		n.printf("%s is stuck", victim.name)
		return
	}
	for retry.Sleep(ctx, n.period/2) {
		stuck := !victim.stuck.Load()
		victim.stuck.Store(stuck)
		n.printf("%s  %s %s", time.Now().Format(time.TimeOnly), victim.name,
			map[bool]string{true: "is stuck", false: "answers again, first what it has missed"}[stuck])
	}
}
