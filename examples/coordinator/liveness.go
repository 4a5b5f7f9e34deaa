//go:build unix

package main

import (
	"context"
	"log/slog"
	"time"
)

// watch probes each replica periodically, and after a failed dial. One goroutine per replica keeps its PeerDown and
// PeerUp calls in order, and a hung replica from delaying the others.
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

// probe marks a replica down or up, and replays its hints if it is up. PeerDown fails the requests that cannot
// reach their quorum without it.
func (c *coordinator) probe(ctx context.Context, r *remote) {
	probing, cancel := context.WithTimeout(ctx, c.cfg.ProbeTimeout)
	_, err := r.Get(probing, "") // any response will do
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

// suspect triggers a probe, unless one is pending.
func (r *remote) suspect() {
	select {
	case r.suspected <- struct{}{}:
	default:
	}
}
