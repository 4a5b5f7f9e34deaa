package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

var (
	errOutage       = errors.New("outage")
	errConflict     = errors.New("conflict")
	errInconclusive = errors.New("inconclusive")
	errFatal        = errors.New("fatal")
	errDown         = errors.New("down")

	errorClasses = map[error]waitlist.Class{errConflict: 1, errInconclusive: waitlist.Inconclusive, errFatal: waitlist.Fatal}
)

func classify(err error) waitlist.Class { return errorClasses[err] }
func zoneOf(peer int) string            { return string(rune('a' + peer%3)) }
func majority(n int) int                { return n/2 + 1 }

// drawCall makes one random Call, Batch or Gather, and checks it. Some name the peer before first, which was pruned.
func (g *group) drawCall(d dice, first int) {
	ctx, cancel := context.WithTimeout(context.Background(), oneOf(d, time.Millisecond, 20*time.Millisecond, 100*time.Millisecond))
	defer cancel()
	if d.IntN(16) == 0 {
		defer time.AfterFunc(drawDelay(d), cancel).Stop()
	}
	t := newTrial(g, d, max(0, first-oneOf(d, 0, 0, 0, 1)))
	op := oneOf(d, t.call, t.call, t.batch)
	if g.gathers && d.IntN(2) == 0 {
		op = t.gather
	}
	err := op(ctx, d)
	if t.returned(err); endOf(err) == 0 {
		time.Sleep(time.Millisecond) // or rejections would crowd out the other calls
	}
}

func drawDelay(d dice) time.Duration { return time.Duration(1 + d.IntN(int(2*time.Millisecond))) }

func drawZoning(d dice) zoning {
	return oneOf(d, zoning{}, zoning{}, zoning{zone: zoneOf}, zoning{zoneOf, majority})
}

func (t *trial) drawItems(d dice, n int, z zoning) {
	for range n {
		it := item{zoning: z, peers: d.Perm(clusterSize)[:oneOf(d, 1, 3, 3, 5, clusterSize)]}
		for i := range it.peers {
			it.peers[i] += t.first
		}
		it.need = oneOf(d, 0, 1+d.IntN(len(it.zones())))
		t.items = append(t.items, it)
	}
}

func (t *trial) replicas(i int) ([]int, int, error) { return t.items[i].peers, t.items[i].need, nil }

func (t *trial) call(ctx context.Context, d dice) error {
	t.drawItems(d, 1, drawZoning(d))
	it := &t.items[0]
	opts := fanout.Options[int, int]{
		Hedge: oneOf(d, 0, 0, drawDelay(d), waitlist.Forever), CancelUnused: oneOf(d, false, true), Classify: oneOf(d, nil, classify),
	}
	opts.Adaptive = opts.Hedge != waitlist.Forever && oneOf(d, false, true)
	if opts.Hedge == 0 && !opts.Adaptive {
		opts.Linger = oneOf(d, 0, drawDelay(d), waitlist.Forever)
	}
	if t.usesIDs = d.IntN(4) == 0; t.usesIDs {
		it.answered = d.IntN(4) == 0
		opts.Quorum = it.quorum(t.Roster())
	} else {
		opts.Need, opts.Zone, opts.PerZone = it.need, it.zone, it.perZone
	}
	if it.equal = !it.answered && d.IntN(4) == 0; it.equal {
		opts.Equal = func(a, b int) bool { return a == b }
	}
	if t.settles {
		opts.Settled = func(all []fanout.Reply[int, int], err error) { t.settle(peersOf(all), err) }
	}
	replies, err := fanout.Call(ctx, t.Group, it.peers, func(ctx context.Context, peer int) (int, error) {
		return t.rpcTo(peer).results[0].Value, t.serve(ctx, peer, []int{0})
	}, opts)
	t.checkReplies(0, replies, err)
	return err
}

func (t *trial) batch(ctx context.Context, d dice) error {
	t.drawItems(d, 1+d.IntN(maxItems), zoning{})
	opts := fanout.BatchOptions[int]{Classify: oneOf(d, nil, classify), DecideAll: t.gathers && oneOf(d, false, true)}
	if t.settles {
		opts.Settled = func(all []fanout.Reply[int, []int], err error) { t.settle(peersOf(all), err) }
	}
	err := fanout.Batch(ctx, t.Group, len(t.items), t.replicas, func(ctx context.Context, peer int, items []int) error {
		for i, it := range t.items {
			if owns, got := slices.Contains(it.peers, peer), slices.Contains(items, i); got && !owns || owns && !got && !opts.DecideAll {
				t.found("peer %d got items %v of %+v", peer, items, t.items)
			}
		}
		return t.serve(ctx, peer, items)
	}, opts)
	for _, it := range t.items {
		if err == nil && !it.met(func(peer int) bool { return t.rpcTo(peer).succeeded.Load() }) {
			t.found("a batch succeeded without the quorum of %+v", it)
		}
	}
	return err
}

func (t *trial) gather(ctx context.Context, d dice) error {
	z := drawZoning(d)
	t.drawItems(d, 1+d.IntN(maxItems), z)
	for range d.IntN(8) {
		t.script[d.IntN(clusterSize)].results[d.IntN(maxItems)].Err = drawError(d)
	}
	opts := fanout.GatherOptions[int, int]{
		Zone: z.zone, PerZone: z.perZone, CancelUnused: oneOf(d, false, true), Classify: oneOf(d, nil, classify),
	}
	opts.Hedge = oneOf(d, 0, 0, drawDelay(d), waitlist.Forever)
	opts.Adaptive = opts.Hedge != waitlist.Forever && oneOf(d, false, true)
	t.resends = opts.Hedge > 0 || opts.Adaptive
	if t.settles {
		opts.Settled = func(all []fanout.Item[int, int], err error) {
			var peers []int
			for _, it := range all {
				peers = append(peers, peersOf(it.Replies)...)
			}
			t.settle(peers, err)
		}
	}
	rpc := func(ctx context.Context, peer int, items []int) (results []fanout.Result[int], _ error) {
		for _, i := range items {
			results = append(results, t.rpcTo(peer).results[i])
		}
		return results, t.serve(ctx, peer, items)
	}
	items, err := fanout.Gather(ctx, t.Group, len(t.items), t.replicas, rpc, opts)
	failed := false
	for i, it := range items {
		t.checkReplies(i, it.Replies, it.Err)
		failed = failed || it.Err != nil
	}
	if len(items) != len(t.items) || failed != (err != nil) {
		t.found("a Gather of %d items returned %+v and the error %v", len(t.items), items, err)
	}
	return err
}

func peersOf[T any](replies []fanout.Reply[int, T]) (peers []int) {
	for _, r := range replies {
		peers = append(peers, r.Peer)
	}
	return peers
}
