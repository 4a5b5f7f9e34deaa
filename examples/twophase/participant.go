//go:build unix

package main

import (
	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
)

// Each phase has its own connections to a server, since a prepare may wait for a lock that only the decision of
// another transaction releases.
const voters, finishers = 8, 4

// A participant holds the work queued for one server.
type participant struct {
	peer             waitlist.PeerID
	db               bank.Database
	votes, decisions chan *transaction
	recovered        bool // earlier coordinators' transactions are resolved; used only by finishOrphans
}

func newParticipants(banks []bank.Database) (all []*participant) {
	for i, db := range banks {
		p := &participant{peer: waitlist.PeerID(i), db: db}
		p.votes, p.decisions = make(chan *transaction, maxInFlight), make(chan *transaction, maxInFlight)
		all = append(all, p)
	}
	return all
}

// send queues a decision. If the queue is full, the reminder sends it later.
func (p *participant) send(tx *transaction) {
	tx.sent.Or(1 << p.peer)
	select {
	case p.decisions <- tx:
	default:
	}
}

// startWorkers starts n goroutines that handle a queue, each with its own connection to p.
func startWorkers[T any](c *coordinator, p *participant, n int, queue <-chan T, handle func(*participant, *bank.LazyConn, T)) {
	for range n {
		c.workers.Go(func() {
			lazy := p.db.Lazy(c.appName())
			defer lazy.Close()
			for {
				select {
				case item := <-queue:
					handle(p, lazy, item)
				case <-c.ctx.Done():
					return
				}
			}
		})
	}
}
