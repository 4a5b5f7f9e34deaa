//go:build unix

package main

import (
	"context"
	"log/slog"
	"maps"
	"slices"
)

// write stores one version of a key. It asks all replicas, whatever the level.
//
// A replica that refused or is down gets its hint before the client gets its answer: it
// has certainly missed the write. One that has not answered yet may still store it,
// and gets a hint only if it stays silent until the timeout. A write that
// failed is hinted too, since it may have been stored somewhere: in time all replicas
// hold the same.
func (c *coordinator) write(ctx context.Context, level Level, key string, cell Cell) outcome {
	put := func(ctx context.Context, r *remote) (Cell, error) { return cell, r.put(ctx, key, cell) }
	out := c.ask(ctx, level, put, options{Settled: func(all []reply, _ error) {
		var missed []string
		for _, r := range all {
			if r.Err != nil {
				missed = append(missed, r.Peer.Name)
			}
		}
		c.hint(missed, key, cell)
	}})
	if out.End != 0 {
		c.hint(slices.Sorted(maps.Keys(out.refused())), key, cell)
	}
	return out
}

// hint keeps a write for replicas that have missed it; who has this hint already gets no
// other. A level that was reached is reached without hints, so if the disk refuses
// one the client is told nothing else. The replica then has to be repaired by reads.
func (c *coordinator) hint(replicas []string, key string, cell Cell) {
	if err := c.hints.add(replicas, key, cell); err != nil {
		slog.Error("hint lost", "key", key, "reason", err)
	}
}
