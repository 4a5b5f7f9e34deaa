//go:build unix

package main

import (
	"context"
	"log/slog"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// read returns the newest version among the answers that decided the read.
//
// If those disagree, the newest version is where the rule wants it before the client
// gets its answer: otherwise a write of which a minority knows could be seen by one
// read at QUORUM and not by the next. This is a write at the same level, which those that
// hold the version have acked already. It goes to all others, so that no replica's
// death in this moment fails a read that the others can serve. Replicas whose answer
// comes later are repaired when the read has settled.
func (c *coordinator) read(ctx context.Context, level Level, key string) (Cell, outcome) {
	get := func(ctx context.Context, r *remote) (Cell, error) { return r.get(ctx, key) }
	// No CancelUnused: a late response may hold the newest version.
	out := c.ask(ctx, level, get, options{Hedge: c.cfg.Hedge, Settled: func(all []reply, _ error) { c.repairStale(all, key) }})
	if out.End != waitlist.EndReached {
		return Cell{}, out
	}
	newest, current, stale := compare(out.replies)
	if len(stale) > 0 {
		out = c.ask(ctx, level, func(ctx context.Context, r *remote) (Cell, error) {
			if slices.Contains(current, r) {
				return newest, nil
			}
			return newest, r.put(ctx, key, newest)
		}, options{})
	}
	return newest, out
}

// repairStale brings the replicas up to date that have answered with an old version. A
// replica that has been repaired meanwhile keeps what it has.
func (c *coordinator) repairStale(replies []reply, key string) {
	newest, _, stale := compare(replies)
	for _, r := range stale {
		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Timeout)
		if err := r.put(ctx, key, newest); err != nil {
			slog.Warn("repair failed", "reason", err) // the next read tries again
		}
		cancel()
	}
}

// compare finds the newest version among the answers to a read, who holds it, and who
// holds an older one.
func compare(replies []reply) (newest Cell, current, stale []*remote) {
	for _, r := range replies {
		if r.Err == nil && r.Value.newer(newest) {
			newest = r.Value
		}
	}
	for _, r := range replies {
		switch {
		case r.Err != nil:
		case newest.newer(r.Value):
			stale = append(stale, r.Peer)
		default:
			current = append(current, r.Peer)
		}
	}
	return newest, current, stale
}
