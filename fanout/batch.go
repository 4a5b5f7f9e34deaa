package fanout

import (
	"context"

	"github.com/waitlist-go/waitlist"
)

// BatchOptions configure a [Batch]. The zero value is ready to use.
type BatchOptions[P comparable] struct {
	// Classify is as in [Options]. The error of a peer counts for each of its items.
	Classify func(error) waitlist.Class

	// Settled is as in [Options]. The replies are in the order in which replicas first named the peers. Each Value is
	// the peer's items, even if it failed or was skipped. Used marks the successes that preceded the batch's.
	Settled func(all []Reply[P, []int], err error)
}

// Batch writes n items, each to its own replicas under its own quorum, with one RPC per peer. It returns nil when every
// item has its quorum, at once if there are no items. The first item to lose its quorum, as described at [Call], ends the
// batch with an [*Error]. Other items may still be written, or may have failed for another reason: a conflict on one item
// can hide that another is stored nowhere. If the sender drops a batch on some errors, use [Gather], which reports each item.
//
// replicas returns the peers of an item and how many must succeed; 0 means a majority. Batch calls it once for each item,
// in order and on this goroutine, before it sends anything or starts the Timeout, and checks ctx at least every 1,000
// items. replicas may reuse its slice. If it fails, its error is the cause and nothing is sent.
//
// rpc receives a peer's items in ascending order, and must not modify the slice.
func Batch[P comparable](ctx context.Context, g *Group[P], n int, replicas func(item int) (peers []P, need int, err error),
	rpc func(ctx context.Context, peer P, items []int) error, opts BatchOptions[P]) error {
	b := &batch[P]{rpc: rpc}
	b.init(ctx, g, b)
	b.classify, b.settled = opts.Classify, opts.Settled
	if err := b.send(n, replicas); err != nil || n == 0 {
		return b.settleUnsent(err)
	}
	return b.wait()
}

// batch is the policy of a Batch.
type batch[P comparable] struct {
	itemized[P, []int]
	rpc func(context.Context, P, []int) error
}

func (b *batch[P]) send(n int, replicas func(int) ([]P, int, error)) *Error {
	if b.rpc == nil {
		return invalidOption("rpc is nil")
	}
	if err := b.place(n, replicas, zoning[P]{}, func(err *Error) *Error { return err }); err != nil || n == 0 {
		return err
	}
	for i := range b.peers {
		b.peers[i].value = b.itemsOf(i)
	}
	if err := b.skipUnavailable(); err != nil {
		return err
	}
	return b.startAll()
}

func (b *batch[P]) invoke(ctx context.Context, i int) ([]int, error) {
	p := &b.peers[i]
	return p.value, b.rpc(ctx, p.name, p.value)
}

func (b *batch[P]) inspect(int)                  {}
func (b *batch[P]) observeItems(int) itemResults { return itemResults{} }

func (b *batch[P]) judgeLocked(i int) (done bool, err *Error) {
	ok := b.peers[i].failure == nil
	for _, index := range b.itemsOf(i) {
		if !b.countItemLocked(index, ok) {
			continue
		}
		if err, _ := b.judgeItemLocked(index, b); err != nil {
			return true, err.at(index)
		}
	}
	return b.open == 0, nil
}

func (b *batch[P]) failureOf(index int, member int32) (waitlist.Class, error) {
	p := &b.peers[b.replicasOf(index)[member]]
	return p.class, p.failure
}

func (b *batch[P]) endedLocked() {
	for i := range b.peers {
		b.peers[i].used = b.err == nil && b.peers[i].status == succeeded
	}
	b.recycle()
	b.placement = placement{} // stragglers need only their items
}
