//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
	"github.com/waitlist-go/waitlist/fanout"
)

type (
	reply    = fanout.Reply[*remote, storage.Cell]
	options  = fanout.Options[*remote, storage.Cell]
	sendFunc = func(context.Context, *remote) (storage.Cell, error)
)

// openGroup creates the group and the quorum of each level. The quorums are built once, and shared by all requests.
func (c *coordinator) openGroup() error {
	c.group = fanout.New[*remote](fanout.Config{
		Options: waitlist.Options{Name: "requests", Timeout: c.cfg.Timeout, Clock: c.cfg.Clock},
	})
	c.requests = c.group.List()

	var local, far []waitlist.PeerID
	datacenters := make(map[string][]waitlist.PeerID)
	localVotes := make(map[waitlist.PeerID]uint64)
	for _, r := range c.remotes {
		r.id = c.group.Roster().ID(r)
		datacenters[r.Datacenter] = append(datacenters[r.Datacenter], r.id)
		if r.Datacenter == c.cfg.Local {
			local = append(local, r.id)
			localVotes[r.id] = 1
		} else {
			far = append(far, r.id)
			localVotes[r.id] = 0 // a member without a vote still gets writes and hints
		}
	}
	var majorities []waitlist.Quorum
	for _, peers := range datacenters {
		majorities = append(majorities, waitlist.Majority(peers...))
	}
	everyone := slices.Concat(local, far)
	c.quorums = map[api.Level]waitlist.Quorum{
		api.One:         waitlist.AtLeast(1, everyone...),
		api.Two:         waitlist.AtLeast(2, everyone...),
		api.Quorum:      waitlist.Majority(everyone...),
		api.All:         waitlist.All(everyone...),
		api.LocalQuorum: waitlist.Weighted(uint64(len(local)/2+1), localVotes),
		api.EachQuorum:  waitlist.AllOf(majorities...),
	}
	c.order = make(map[api.Level][]*remote)
	for _, level := range api.Levels {
		if err := c.quorums[level].Err(); err != nil { // report an unsatisfiable level at startup
			return fmt.Errorf("level %v: %w", level, err)
		}
		for _, id := range neededFirst(c.quorums[level], everyone) {
			c.order[level] = append(c.order[level], c.remote(id))
		}
	}
	return nil
}

// neededFirst moves the nearest replicas that make a quorum to the front. A hedged call
// starts with a prefix, which at EACH_QUORUM would otherwise hold every local replica.
func neededFirst(quorum waitlist.Quorum, nearest []waitlist.PeerID) []waitlist.PeerID {
	needed := nearest
	var spare []waitlist.PeerID
	for i, peer := range slices.Backward(nearest) {
		if rest := slices.Concat(needed[:i], needed[i+1:]); quorum.Verdict(rest, nil) == waitlist.Reached {
			needed, spare = rest, slices.Insert(spare, 0, peer)
		}
	}
	return slices.Concat(needed, spare)
}

// write sends a cell to all replicas, and returns when the level is reached.
//
// A replica that has failed gets its hint before the client's reply. A slow one gets it in Settled, if its RPC
// fails or times out. A failed write is hinted too, since some replicas may have stored it.
//
// For brevity, Settled blocks on the disk here and on RPCs in read. No limit of the group counts blocked callbacks,
// so a production server should hand that work to a bounded queue: see hintQueue in examples/recipes.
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
		c.hint(out.failed(), key, cell)
	}
	return out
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

// call makes one quorum call at level.
func (c *coordinator) call(ctx context.Context, level api.Level, send sendFunc, opts options) outcome {
	rec := newRecorder(c.down())
	opts.Quorum = c.quorums[level]
	replies, err := fanout.Call(ctx, c.group, c.order[level], rec.wrap(send), opts)
	return rec.outcome(replies, err, c.down())
}

// recordProbe marks a replica down or up. PeerDown fails the requests that cannot reach their quorum without it.
// Calls for one replica must not overlap, or a stale result could be applied last.
func (c *coordinator) recordProbe(r *remote, err error) {
	switch wasDown := c.down()[r] != nil; {
	case err != nil && !wasDown:
		ended := c.requests.PeerDown(r.id, err)
		slog.Warn("replica is down", "name", r.Name, "reason", err, "ended", ended)
	case err == nil && wasDown:
		c.requests.PeerUp(r.id)
		slog.Info("replica is back", "name", r.Name)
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

// shutdown rejects new requests and lets those in flight finish until ctx ends. Unacknowledged writes become hints.
func (c *coordinator) shutdown(ctx context.Context) error {
	err := c.requests.Shutdown(ctx)
	c.cancel()
	<-c.requests.Done() // every RPC and Settled callback has returned
	c.gate.Lock()       // waits for the handlers
	defer c.gate.Unlock()
	c.work.Wait()
	for _, r := range c.remotes {
		r.HTTP.CloseIdleConnections()
	}
	return errors.Join(err, c.hints.Close())
}
