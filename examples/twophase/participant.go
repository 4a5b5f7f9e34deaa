//go:build unix

package main

import (
	"errors"
	"syscall"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/txlog"
)

// Each phase has its own connections to a server, since a prepare may wait for a lock that only the decision of
// another transaction releases.
const voters, finishers = 8, 4

// A participant holds the work queued for one server.
type participant struct {
	peer             waitlist.PeerID
	db               bank.Database
	votes, decisions chan *transaction
	recovered        bool // earlier coordinators' transactions are resolved; used only by resolve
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

// reasonOf maps the cause of an abort to a reason for the client.
func reasonOf(err error, t waitlist.Tally) bank.Reason {
	for _, vote := range t.Refused() {
		if no, ok := vote.(*bank.NoVote); ok {
			return no.Reason
		}
	}
	switch {
	case errors.Is(err, waitlist.ErrUnreachable): // known to be down before PREPARE was sent
		return bank.ReasonUnreachable
	case errors.Is(err, waitlist.ErrTimeout), errors.Is(err, waitlist.ErrFull):
		return bank.ReasonBusy
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return bank.ReasonDisk
	case errors.Is(err, waitlist.ErrClosed), errors.Is(err, txlog.ErrNotWritten):
		return bank.ReasonStopping
	default:
		return bank.ReasonOther
	}
}
