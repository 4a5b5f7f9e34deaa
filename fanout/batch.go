package fanout

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/threshold"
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
// batch with an [*Error]. Other items may still be written.
//
// replicas returns the peers of an item and how many must succeed; 0 means a majority. Batch calls it once for each item,
// in order and on this goroutine, before it sends anything or starts the Timeout, and checks ctx at least every 1,000
// items. replicas may reuse its slice. If it fails, its error is the cause and nothing is sent.
//
// rpc receives a peer's items in ascending order, and must not modify the slice.
func Batch[P comparable](ctx context.Context, g *Group[P], n int, replicas func(item int) (peers []P, need int, err error),
	rpc func(ctx context.Context, peer P, items []int) error, opts BatchOptions[P]) error {
	b := &batch[P]{rpc: rpc, open: n}
	b.group, b.policy, b.scope.caller = g, b, ctx
	b.classify, b.settled = opts.Classify, opts.Settled
	if err := b.send(n, replicas); err != nil || n == 0 {
		return b.settleUnsent(err)
	}
	return b.wait()
}

// batch is the policy of a Batch.
type batch[P comparable] struct {
	flight[P, []int]
	rpc func(context.Context, P, []int) error

	// Guarded by mu.
	placement[P]
	open     int             // items without a quorum
	itemRule *threshold.Rule // the latest result of ruleFor
	itemNeed int
}

func (b *batch[P]) send(n int, replicas func(int) ([]P, int, error)) *Error {
	switch {
	case b.rpc == nil:
		return invalidOption("rpc is nil")
	case replicas == nil:
		return invalidOption("replicas is nil")
	case n < 0:
		return invalidOption("n is negative: " + strconv.Itoa(n))
	}
	if err := b.place(n, replicas, b.admit); err != nil {
		return err
	}
	if err := b.admit(); err != nil || n == 0 {
		return err
	}
	b.peers = make([]peer[P, []int], len(b.shares))
	ids := make([]uint64, len(b.shares))
	for i, s := range b.shares {
		p := &b.peers[i]
		ids[i] = uint64(b.group.roster.ID(s.name))
		p.name, p.id, p.value = s.name, ids[i], b.itemsOf(i)
	}
	if err := b.skipUnavailable(); err != nil {
		return err
	}
	return b.start(countRule(len(ids), ids), nil) // the list only shows this rule
}

func (b *batch[P]) invoke(ctx context.Context, i int) ([]int, error) {
	p := &b.peers[i]
	return p.value, b.rpc(ctx, p.name, p.value)
}

func (b *batch[P]) judgeLocked(i int) (done bool, err *Error) {
	ok := b.peers[i].status == succeeded
	for _, index := range b.itemsOf(i) {
		it := &b.items[index]
		if !ok {
			it.slack--
		} else if it.missing--; it.missing == 0 {
			b.open--
		}
		if it.slack < 0 {
			if err := b.judgeLostLocked(index); err != nil {
				return true, err
			}
		}
	}
	return b.open == 0, nil
}

// judgeLostLocked returns the error of an item that cannot get its quorum, or nil if that depends on pending peers.
func (b *batch[P]) judgeLostLocked(index int) *Error {
	replicas := b.replicasOf(index)
	failures := make([]threshold.Failure, 0, 8)
	need, heardAll := int(b.items[index].missing), true
	for member, i := range replicas {
		switch p := &b.peers[i]; p.status {
		case pending:
			heardAll = false
		case succeeded:
			need++
		default:
			failures = append(failures, threshold.Failure{Member: member, Class: int8(p.class), Reason: p.failure})
		}
	}
	slices.SortFunc(failures, func(x, y threshold.Failure) int {
		return cmp.Compare(b.peers[replicas[x.Member]].arrival, b.peers[replicas[y.Member]].arrival)
	})
	if cause, defeated := b.ruleFor(need, len(replicas)).Defeat(failures); defeated || heardAll {
		return unreachable(cause).at(index)
	}
	return nil
}

// ruleFor returns a rule for need of n members. The items of a batch usually share one.
func (b *batch[P]) ruleFor(need, n int) *threshold.Rule {
	if b.itemNeed != need || len(b.itemRule.Members) != n {
		ids := make([]uint64, n)
		for i := range ids {
			ids[i] = uint64(i)
		}
		b.itemRule, b.itemNeed = countRule(need, ids), need
	}
	return b.itemRule
}

func (b *batch[P]) startedLocked() {}

func (b *batch[P]) endedLocked() {
	for i := range b.peers {
		b.peers[i].used = b.err == nil && b.peers[i].status == succeeded
	}
	b.placement = placement[P]{} // stragglers need only their items
}
