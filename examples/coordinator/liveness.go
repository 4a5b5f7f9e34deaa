//go:build unix

package main

import (
	"context"
	"errors"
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

// probe checks a replica, and replays its hints if it is up.
func (c *coordinator) probe(ctx context.Context, r *remote) {
	probing, cancel := context.WithTimeout(ctx, c.cfg.ProbeTimeout)
	_, err := r.Get(probing, "") // any response will do
	cancel()
	if ctx.Err() != nil { // the coordinator is closing; the replica may be fine
		return
	}
	c.recordProbe(r, err)
	switch {
	case err == nil:
		c.deliverHints(ctx, r)
	case errors.Is(err, context.DeadlineExceeded):
		// The replica may only be slow, so it keeps its connections and its dials in progress.
	default:
		// The connections may lead to the wrong node. Only a new dial resolves the name again.
		r.HTTP.CloseIdleConnections()
	}
}

// suspect triggers a probe, unless one is pending.
func (r *remote) suspect() {
	select {
	case r.suspected <- struct{}{}:
	default:
	}
}
