//go:build unix

package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/txlog"
)

// resolveEvery is how often each server is checked for orphaned prepared transactions.
const resolveEvery = 500 * time.Millisecond

// open starts a coordinator on the log in dir, after resolving what its predecessor left prepared. A server that is
// unreachable joins later.
func open(ctx context.Context, dir string, banks []bank.Database, hook failpoint.Probe) (*coordinator, error) {
	log, err := txlog.Open(dir, hook)
	if err != nil {
		return nil, err
	}
	c := newCoordinator(log, banks, hook)
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if c.recover(ctx, c.appName()) == nil {
		for _, id := range log.Unsettled() { // now committed on every server
			log.End(id)
		}
	}
	for _, p := range c.participants {
		startWorkers(c, p, voters, p.votes, c.vote)
		startWorkers(c, p, finishers, p.decisions, c.deliver)
		startWorkers(c, p, 1, time.Tick(resolveEvery), func(p *participant, lazy *bank.LazyConn, _ time.Time) {
			_ = c.resolve(c.ctx, p, lazy, c.appName()) // retried on the next tick
		})
	}
	return c, nil
}

// prefix starts the id of every transaction of this log.
func (c *coordinator) prefix() string { return fmt.Sprintf("twophase-%s-", c.log.ID) }

// appName is the application_name of this coordinator's connections.
func (c *coordinator) appName() string { return fmt.Sprintf("%s%d", c.prefix(), c.log.Epoch) }

// recover runs resolve on all servers concurrently.
func (c *coordinator) recover(ctx context.Context, keep string) error {
	var g errgroup.Group
	for _, p := range c.participants {
		g.Go(func() error {
			lazy := p.db.Lazy(c.appName())
			defer lazy.Close()
			return c.resolve(ctx, p, lazy, keep)
		})
	}
	return g.Wait()
}

// finishOrphans finishes this log's prepared transactions that are not in flight: it commits those with a commit
// record and rolls back the rest. The first and last calls also fence all connections not named keep.
//
// If your participants ask for a decision, follow the same rule: reply "aborted" only for a transaction that is neither
// in flight nor in the log, and not during shutdown.
func (c *coordinator) finishOrphans(ctx context.Context, p *participant, lazy *bank.LazyConn, keep string, inFlight func(id string) bool) error {
	conn, err := lazy.Get(ctx)
	if err != nil {
		return err
	}
	if !p.recovered || keep == "" {
		if err := bank.Fence(ctx, conn, c.prefix(), keep); err != nil {
			return err
		}
	}
	ids, err := bank.ListPrepared(ctx, conn, c.prefix())
	if err != nil {
		return err
	}
	for _, id := range ids {
		// The order matters: server, inFlight, log. If a prepared transaction is no longer in flight, the log's verdict is
		// final. If the log has already dropped its commit, the rollback finds nothing.
		if inFlight(id) {
			continue
		}
		if err := bank.Finish(ctx, conn, id, c.log.Committed(id)); err != nil {
			return err
		}
		c.probe.At(failpoint.Recovering)
	}
	p.recovered = true
	return nil
}

// close drains the coordinator and releases its log. Decisions that remain undelivered are left to the next one.
func (c *coordinator) close(ctx context.Context) (waitlist.Stats, error) {
	stats, err := c.drain(ctx)
	if c.log.Stop() == nil {
		// The log is final, so try once more to release the servers' locks, even if ctx has ended.
		c.draining.Store(false)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), bank.CallTimeout)
		defer cancel()
		_ = c.recover(ctx, "")
	}
	c.log.Release()
	return stats, err
}
