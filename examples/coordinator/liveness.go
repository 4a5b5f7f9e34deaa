//go:build unix

package main

import (
	"context"
	"log/slog"
	"time"
)

// watch probes every replica now and then, and at once when a call finds nobody there,
// until shutdown. Each has a goroutine of its own: one that hangs delays no news of the
// others, and no news of one replica overtakes another.
func (c *coordinator) watch(every time.Duration) {
	for _, r := range c.remotes {
		c.work.Go(func() {
			ticker := time.NewTicker(every)
			defer ticker.Stop()
			for {
				c.probe(c.ctx, r)
				select {
				case <-ticker.C:
				case <-r.suspected:
				case <-c.ctx.Done():
					return
				}
			}
		})
	}
}

// probe asks a replica whether it is there. If not, the list ends at once what cannot be
// decided without it, and refuses what comes later. If so, the replica gets its hints.
// One goroutine for each replica may call it.
func (c *coordinator) probe(ctx context.Context, r *remote) {
	probing, cancel := context.WithTimeout(ctx, c.cfg.ProbeTimeout)
	_, err := r.get(probing, "") // any answer will do
	cancel()
	wasDown := c.down()[r] != nil
	switch {
	case ctx.Err() != nil: // the coordinator is closing; the replica may be fine
		return
	case err != nil && !wasDown:
		ended := c.requests.PeerDown(r.id, err)
		slog.Warn("replica is down", "name", r.Name, "reason", err, "ended", ended)
	case err == nil && wasDown:
		c.requests.PeerUp(r.id)
		slog.Info("replica is back", "name", r.Name)
	}
	if err == nil {
		c.deliverHints(ctx, r)
	}
}

// down returns the replicas that are marked down, with the reasons.
func (c *coordinator) down() map[*remote]error {
	down := make(map[*remote]error)
	for _, p := range c.requests.Peers() {
		if p.Down != nil {
			down[c.remote(p.Peer)] = p.Down
		}
	}
	return down
}

// deliverHints writes to r what it has missed. It may be interrupted anywhere: a
// hint is let go of only when r has it.
func (c *coordinator) deliverHints(ctx context.Context, r *remote) {
	for key, cell := range c.hints.pending(r.Name) {
		sending, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		err := r.put(sending, key, cell)
		cancel()
		if err != nil {
			slog.Warn("hint not delivered", "name", r.Name, "reason", err)
			return // the next probe tries again
		}
		if err := c.hints.delivered(r.Name, key, cell); err != nil {
			slog.Error("hint delivered, but still on disk", "name", r.Name, "reason", err)
		}
	}
}
