//go:build unix

package main

import (
	"errors"
	"sync/atomic"
	"syscall"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/txlog"
)

// A transaction is one attempt at a transfer.
type transaction struct {
	bank.Transfer
	id      string // never reused, or it could collect the votes of an earlier attempt
	changes map[waitlist.PeerID][]bank.Change
	done    func(bank.Result)
	commit  atomic.Bool   // set once the commit record is durable
	sent    atomic.Uint64 // bit set of the participants that were sent the decision
}

// commit logs the decision to commit, and then sends it to the participants, which have all prepared.
func (c *coordinator) commit(tx *transaction, prepared []waitlist.PeerID) {
	logged := func(err error) {
		switch {
		case errors.Is(err, txlog.ErrNotWritten):
			c.abort(tx, prepared, reasonOf(err), err)
		case err != nil:
			// In doubt. It stays in flight, out of the resolver's reach, until the next coordinator reads the log.
			tx.done(bank.Result{Verdict: bank.Unknown, Reason: bank.ReasonOther, Detail: err.Error()})
		default:
			c.probe.At(failpoint.Decided)
			tx.commit.Store(true)
			tx.done(bank.Result{Verdict: bank.Committed})
			for i, peer := range prepared {
				if i > 0 {
					c.probe.At(failpoint.HalfSent)
				}
				c.participants[peer].send(tx)
			}
		}
	}
	if err := c.log.Commit(tx.id, logged); err != nil {
		c.abort(tx, prepared, reasonOf(err), err)
	}
}

// abort rolls back the participants that have prepared. Under presumed abort it needs no log record.
func (c *coordinator) abort(tx *transaction, prepared []waitlist.PeerID, reason bank.Reason, cause error) {
	tx.done(bank.Abort(reason, cause))
	for _, peer := range prepared {
		c.participants[peer].send(tx)
	}
}

// reasonOf maps the cause of an abort, other than a no vote, to a reason for the client.
func reasonOf(err error) bank.Reason {
	switch {
	case errors.Is(err, waitlist.ErrUnreachable): // known to be down before PREPARE was sent
		return bank.ReasonUnreachable
	case errors.Is(err, waitlist.ErrTimeout), errors.Is(err, waitlist.ErrFull):
		return bank.ReasonBusy
	case isDiskFull(err):
		return bank.ReasonDisk
	case errors.Is(err, waitlist.ErrClosed), errors.Is(err, txlog.ErrNotWritten):
		return bank.ReasonStopping
	default:
		return bank.ReasonOther
	}
}

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
