//go:build unix

package main

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/rpc"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
	"github.com/waitlist-go/waitlist/fanout"
)

type (
	reply   = fanout.Reply[*remote, storage.Cell]
	options = fanout.Options[*remote, storage.Cell]
)

// write sends a cell to all replicas, and returns when the level is reached.
//
// A replica that has failed gets its hint before the client's reply. A slow one gets it in Settled, if its RPC
// fails or times out. A failed write is hinted too, since some replicas may have stored it.
//
// For brevity, Settled blocks on the disk here and on RPCs in read. No limit of the group counts blocked callbacks,
// so a production server should hand that work to a bounded queue: see "Hinted handoff" in docs/recipes.md.
func (c *coordinator) write(ctx context.Context, level api.Level, key string, cell storage.Cell) outcome {
	put := func(ctx context.Context, r *remote) (storage.Cell, error) { return cell, r.Put(ctx, key, cell) }
	out := c.call(ctx, level, put, options{Settled: func(all []reply, _ error) {
		var missed []string
		for _, r := range all {
			if r.Err != nil {
				missed = append(missed, r.Peer.Name)
			}
		}
		c.hint(missed, key, cell)
	}})
	if out.End != 0 {
		c.hint(slices.Sorted(maps.Keys(out.failures())), key, cell)
	}
	return out
}

// hint stores a write for the replicas that missed it. Hints do not count toward the level, so a failure is only
// logged, which leaves the key to read repair.
func (c *coordinator) hint(replicas []string, key string, cell storage.Cell) {
	if err := c.hints.Add(replicas, key, cell); err != nil {
		slog.Error("hint lost", "key", key, "reason", err)
	}
}

// read returns the newest version among a quorum. A replica without the key responds with the zero Cell. Absence
// must be a value: as an error, it would not count toward the quorum, and could hide an outage.
//
// If the responses differ, read first writes the newest back at the same level, which makes QUORUM reads monotonic.
// That write goes to all other replicas, so that it tolerates a failure. Late responders are repaired in Settled.
func (c *coordinator) read(ctx context.Context, level api.Level, key string) (storage.Cell, outcome) {
	get := func(ctx context.Context, r *remote) (storage.Cell, error) { return r.Get(ctx, key) }
	// No CancelUnused: a late response may hold the newest version.
	out := c.call(ctx, level, get, options{Hedge: c.cfg.Hedge, Settled: func(all []reply, _ error) { c.repairStale(all, key) }})
	if out.End != waitlist.EndReached {
		return storage.Cell{}, out
	}
	newest, current, stale := compare(out.replies)
	if len(stale) > 0 {
		out = c.call(ctx, level, func(ctx context.Context, r *remote) (storage.Cell, error) {
			if slices.Contains(current, r) {
				return newest, nil
			}
			return newest, r.Put(ctx, key, newest)
		}, options{})
	}
	return newest, out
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

// An outcome is the state of a request when it ended.
type outcome struct {
	End       waitlist.End // 0 if nothing was sent
	err       *fanout.Error
	replies   []reply           // after a success, those that make the quorum
	responses map[*remote]error // every replica that had responded or was down; nil for an ack
}

// failures returns why each replica failed, by name.
func (o outcome) failures() map[string]string {
	reasons := make(map[string]string)
	for r, err := range o.responses {
		if err != nil {
			reasons[r.Name] = err.Error()
		}
	}
	return reasons
}

var errDown = errors.New("replica is known to be down")

// call makes one quorum call at level. A successful fanout.Call returns only its quorum, so call also records the
// other responses so far, for the client's report and the hints.
func (c *coordinator) call(ctx context.Context, level api.Level, send func(context.Context, *remote) (storage.Cell, error), opts options) outcome {
	var mu sync.Mutex
	responses := c.down()
	for r := range responses {
		responses[r] = errDown
	}
	record := func(ctx context.Context, r *remote) (storage.Cell, error) {
		r.calls.Add(1)
		defer r.calls.Add(-1)
		cell, err := send(ctx, r)
		if rpc.IsDialError(err) {
			r.suspect()
		}
		if ctx.Err() == nil { // a replica that ran out of time has not responded
			mu.Lock()
			responses[r] = err
			mu.Unlock()
		}
		return cell, err
	}
	opts.Quorum = c.quorums[level]
	replies, err := fanout.Call(ctx, c.group, c.order[level], record, opts)

	out := outcome{End: waitlist.EndReached, replies: replies, responses: c.down()}
	if errors.As(err, &out.err) {
		out.End = out.err.End
	}
	if out.End != 0 {
		for _, r := range replies {
			out.responses[r.Peer] = r.Err
		}
		mu.Lock()
		defer mu.Unlock()
		maps.Copy(out.responses, responses)
	}
	return out
}
