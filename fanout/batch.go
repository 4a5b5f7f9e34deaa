package fanout

import (
	"context"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// BatchOptions configure a [Batch]. The zero value is ready to use.
type BatchOptions[P comparable] struct {
	// DecideAll lets the other items go on when one fails or is rejected. Set it if the sender drops its data on some errors,
	// such as a 4xx. Batch then returns the error that [Gather] would, at the same moment, but builds no result for each item.
	//
	// Set Classify and [Config].PreferOutage with it, so that one peer's conflict does not hide another's outage. A peer's
	// error counts for all its items. If a peer can reject just some of them, use Gather.
	DecideAll bool

	// Classify is as in [Options]. The error of a peer counts for each of its items.
	Classify func(error) waitlist.Class

	// Settled is as in [Options]. The replies are in the order in which replicas first named the peers. Each Value is
	// the peer's items among those sent, even if it failed or was skipped. Used marks the peers that had succeeded when
	// the batch did.
	Settled func(all []Reply[P, []int], err error)
}

// Batch writes n items, each to its own replicas under its own quorum, with one RPC per peer. It returns nil when every
// item has its quorum, at once if there are no items. The first item to lose its quorum, as described at [Call], ends the
// batch with an [*Error]. Other items may still be written, or may have failed for another reason: a conflict on one item
// can hide that another is stored nowhere. If the sender drops a batch on some errors, set [BatchOptions].DecideAll.
//
// replicas returns the peers of an item and how many must succeed; 0 means a majority. It may reuse its slice. If it fails,
// its error is the cause and, without DecideAll, nothing is sent. Batch calls it once for each item, in order and on this
// goroutine, before it sends anything or starts the Timeout. Meanwhile Batch checks ctx at least every 1,000 items.
//
// rpc receives a peer's items in ascending order, and must not modify the slice.
func Batch[P comparable](ctx context.Context, g *Group[P], n int, replicas func(item int) (peers []P, need int, err error),
	rpc func(ctx context.Context, peer P, items []int) error, opts BatchOptions[P]) error {
	b := &batch[P]{rpc: rpc}
	b.init(ctx, g, b)
	b.n, b.failFast, b.classify = max(n, 0), !opts.DecideAll, opts.Classify
	b.placement = newPlacement(b.n)
	defer b.release()
	if settled := opts.Settled; settled != nil {
		b.settled = func(err error) { settled(b.allItems(), err) }
	}
	if rpc == nil {
		return b.settleUnsent(b.rejectAll(invalidOption("rpc is nil")))
	}
	if sent, err := b.send(n, replicas, zoning[P]{}); !sent {
		return b.settleUnsent(err)
	}
	return b.wait()
}

// batch is the policy of a Batch.
type batch[P comparable] struct {
	itemized[P, struct{}]
	rpc func(context.Context, P, []int) error
}

func (b *batch[P]) invoke(ctx context.Context, p *peer[P, results[struct{}]]) (results[struct{}], error) {
	return results[struct{}]{}, b.rpc(ctx, p.name, slices.Clip(p.load.items))
}

func (b *batch[P]) inspect(*results[struct{}])                  {}
func (b *batch[P]) observeItems(*results[struct{}]) itemResults { return itemResults{} }

// allItems returns the replies for Settled. The flight has ended, and all RPCs have returned.
func (b *batch[P]) allItems() []Reply[P, []int] {
	if !b.sent() {
		return nil
	}
	all := make([]Reply[P, []int], 0, len(b.peers))
	for i := range b.peers {
		if p := &b.peers[i]; len(p.load.items) > 0 {
			all = append(all, Reply[P, []int]{p.name, slices.Clip(p.load.items), p.finalErr(), b.err == nil && p.status == succeeded})
		}
	}
	return all
}
