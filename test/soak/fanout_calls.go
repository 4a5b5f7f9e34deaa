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

// randomCall makes one random Call, Batch or Gather, and checks its result. first is the lowest
// current peer. Some calls also use the peer below first, which has been pruned.
func (g *group) randomCall(rng random, first int) {
	ctx, cancel := context.WithTimeout(context.Background(), oneOf(rng, time.Millisecond, 20*time.Millisecond, 100*time.Millisecond))
	defer cancel()
	if rng.IntN(16) == 0 {
		defer time.AfterFunc(drawDelay(rng), cancel).Stop()
	}
	t := newScriptedCall(g, rng, max(0, first-oneOf(rng, 0, 0, 0, 1)))
	op := oneOf(rng, t.call, t.call, t.batch)
	if g.gathers && rng.IntN(2) == 0 {
		op = t.gather
	}
	err := op(ctx, rng)
	if t.recordReturn(err); endOf(err) == 0 {
		// Pause after a rejection. Otherwise rejected calls would far outnumber the others.
		time.Sleep(time.Millisecond)
	}
}

func drawDelay(rng random) time.Duration { return time.Duration(1 + rng.IntN(int(2*time.Millisecond))) }

func drawZoning(rng random) zoning {
	return oneOf(rng, zoning{}, zoning{}, zoning{zone: zoneOf}, zoning{zoneOf, majority})
}

func (t *scriptedCall) drawItems(rng random, n int, z zoning) {
	for range n {
		it := item{zoning: z, peers: rng.Perm(clusterSize)[:oneOf(rng, 1, 3, 3, 5, clusterSize)]}
		for i := range it.peers {
			it.peers[i] += t.first
		}
		it.need = oneOf(rng, 0, 1+rng.IntN(len(it.zones())))
		t.items = append(t.items, it)
	}
}

func (t *scriptedCall) replicas(i int) ([]int, int, error) {
	return t.items[i].peers, t.items[i].need, nil
}

func (t *scriptedCall) call(ctx context.Context, rng random) error {
	t.drawItems(rng, 1, drawZoning(rng))
	it := &t.items[0]
	opts := fanout.Options[int, int]{
		Hedge: oneOf(rng, 0, 0, drawDelay(rng), waitlist.Forever), CancelUnused: oneOf(rng, false, true), Classify: oneOf(rng, nil, classify),
	}
	opts.Adaptive = opts.Hedge != waitlist.Forever && oneOf(rng, false, true)
	if opts.Hedge == 0 && !opts.Adaptive {
		opts.Linger = oneOf(rng, 0, drawDelay(rng), waitlist.Forever)
	}
	if t.usesIDs = rng.IntN(4) == 0; t.usesIDs {
		it.answered = rng.IntN(4) == 0
		opts.Quorum = it.quorum(t.Roster())
	} else {
		opts.Need, opts.Zone, opts.PerZone = it.need, it.zone, it.perZone
	}
	if it.equal = !it.answered && rng.IntN(4) == 0; it.equal {
		opts.Equal = func(a, b int) bool { return a == b }
	}
	if t.settles {
		opts.Settled = func(all []fanout.Reply[int, int], err error) { t.onSettled(peersOf(all), err) }
	}
	replies, err := fanout.Call(ctx, t.Group, it.peers, func(ctx context.Context, peer int) (int, error) {
		return t.rpcTo(peer).results[0].Value, t.serve(ctx, peer, []int{0})
	}, opts)
	t.checkReplies(0, replies, err)
	return err
}

func (t *scriptedCall) batch(ctx context.Context, rng random) error {
	t.drawItems(rng, 1+rng.IntN(maxItems), zoning{})
	opts := fanout.BatchOptions[int]{Classify: oneOf(rng, nil, classify), DecideAll: t.gathers && oneOf(rng, false, true)}
	if t.settles {
		opts.Settled = func(all []fanout.Reply[int, []int], err error) { t.onSettled(peersOf(all), err) }
	}
	err := fanout.Batch(ctx, t.Group, len(t.items), t.replicas, func(ctx context.Context, peer int, items []int) error {
		for i, it := range t.items {
			if owns, got := slices.Contains(it.peers, peer), slices.Contains(items, i); got && !owns || owns && !got && !opts.DecideAll {
				t.failf("peer %d received the wrong items %v of %+v", peer, items, t.items)
			}
		}
		return t.serve(ctx, peer, items)
	}, opts)
	for _, it := range t.items {
		if err == nil && !it.met(func(peer int) bool { return t.rpcTo(peer).succeeded.Load() }) {
			t.failf("a batch succeeded without the quorum of %+v", it)
		}
	}
	return err
}

func (t *scriptedCall) gather(ctx context.Context, rng random) error {
	z := drawZoning(rng)
	t.drawItems(rng, 1+rng.IntN(maxItems), z)
	for range rng.IntN(8) {
		t.script[rng.IntN(clusterSize)].results[rng.IntN(maxItems)].Err = drawError(rng)
	}
	opts := fanout.GatherOptions[int, int]{
		Zone: z.zone, PerZone: z.perZone, CancelUnused: oneOf(rng, false, true), Classify: oneOf(rng, nil, classify),
	}
	opts.Hedge = oneOf(rng, 0, 0, drawDelay(rng), waitlist.Forever)
	opts.Adaptive = opts.Hedge != waitlist.Forever && oneOf(rng, false, true)
	t.resends = opts.Hedge > 0 || opts.Adaptive
	if t.settles {
		opts.Settled = func(all []fanout.Item[int, int], err error) {
			var peers []int
			for _, it := range all {
				peers = append(peers, peersOf(it.Replies)...)
			}
			t.onSettled(peers, err)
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
		t.failf("a Gather of %d items returned %+v and the error %v", len(t.items), items, err)
	}
	return err
}

func peersOf[T any](replies []fanout.Reply[int, T]) (peers []int) {
	for _, r := range replies {
		peers = append(peers, r.Peer)
	}
	return peers
}
