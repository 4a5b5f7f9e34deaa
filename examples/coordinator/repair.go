//go:build unix

package main

import (
	"context"
	"log/slog"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// hint stores a write for the replicas that missed it. Hints do not count toward the level, so a failure is only
// logged, which leaves the key to read repair.
func (c *coordinator) hint(replicas []string, key string, cell storage.Cell) {
	if err := c.hints.Add(replicas, key, cell); err != nil {
		slog.Error("hint lost", "key", key, "reason", err)
	}
}

// deliverHints replays r's hints, and removes each once r has stored it.
func (c *coordinator) deliverHints(ctx context.Context, r *remote) {
	for key, cell := range c.hints.Pending(r.Name) {
		sending, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		err := r.Put(sending, key, cell)
		cancel()
		if err != nil {
			slog.Warn("hint not delivered", "name", r.Name, "reason", err)
			return // the next probe tries again
		}
		if err := c.hints.Delivered(r.Name, key, cell); err != nil {
			slog.Error("hint delivered, but still on disk", "name", r.Name, "reason", err)
		}
	}
}

// repairStale writes the newest version to the replicas that returned an older one.
func (c *coordinator) repairStale(replies []reply, key string) {
	newest, _, stale := compare(replies)
	for _, r := range stale {
		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Timeout)
		if err := r.Put(ctx, key, newest); err != nil {
			slog.Warn("repair failed", "reason", err) // the next read tries again
		}
		cancel()
	}
}

// compare returns the newest version, and the replicas that have it or an older one.
func compare(replies []reply) (newest storage.Cell, current, stale []*remote) {
	for _, r := range replies {
		if r.Err == nil && r.Value.Newer(newest) {
			newest = r.Value
		}
	}
	for _, r := range replies {
		switch {
		case r.Err != nil:
		case newest.Newer(r.Value):
			stale = append(stale, r.Peer)
		default:
			current = append(current, r.Peer)
		}
	}
	return newest, current, stale
}
