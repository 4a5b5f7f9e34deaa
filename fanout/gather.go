package fanout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Result is one peer's result for one item of a [Gather].
type Result[T any] struct {
	Value T
	Err   error
}

// Item is what [Call] would have returned for one item of a [Gather]. Err is nil or an [*Error].
type Item[P comparable, T any] struct {
	Replies []Reply[P, T]
	Err     error
}

// GatherOptions configure a [Gather]. The zero value is ready to use.
type GatherOptions[P comparable, T any] struct {
	// Zone and PerZone are as in [Options]. With Zone, the need of an item counts the zones among its peers.
	Zone    func(P) string
	PerZone func(peers int) int

	// Adaptive and Hedge are as in [Options], for each item. An item first goes to the fewest of its peers. If one of them
	// fails it or is late, it goes to the next. Items that wait for the same peer share an RPC, and a replacement may wait
	// for that, but no longer than the hedge delay or a small part of the time left.
	//
	// A peer may get several RPCs, but never the same item twice, nor one that is decided. The number of its RPCs is
	// bounded, so after many failures an item may go to more peers than it needs.
	//
	// Adaptive learns the latency of the whole Gather. If it holds back a hedge to one peer, only that peer's items wait.
	Adaptive bool
	Hedge    time.Duration

	// CancelUnused is as in [Options], except that a failed zone cancels nothing, since other items may need its peers.
	CancelUnused bool

	// Classify is as in [Options]. It is called for the error of rpc and for each Result.Err.
	Classify func(error) waitlist.Class

	// Settled is as in [Options]. It gets all n items, in slices of its own, each with its Err and the replies of all
	// its peers that were called or skipped. An item that was not sent has no replies. The caller's items are complete
	// before it runs, so it may recycle the slices that rpc returned.
	Settled func(all []Item[P, T], err error)
}

// Gather reads or writes n items, each on its own replicas, and reports each one. Use it for a multi-get or a batch write.
// It works like one [Call] for each item, except that the items share RPCs: one per peer, unless it hedges.
//
// Gather returns as soon as all items are decided. It returns n items even with an error, and one that fails does not stop
// the others.
//
// replicas is as in [Batch]. rpc receives a peer's items in ascending order, at least one, and must not modify the slice. It
// returns one result for each, in that order, in a slice that Gather keeps.
//
// A Result.Err fails one item at that peer. If it is [waitlist.Fatal], it fails the item altogether. An error of rpc fails
// all items of that RPC at that peer. So does a wrong number of results, in class 0.
//
// An item is not sent if replicas fails for it, its peers or need are invalid, or skipped peers decide it. Its error then has
// an End of 0. If the whole call is rejected, as with [waitlist.ErrFull], every item has that error.
//
// The end of ctx, the Timeout, Close, FailAll or a Fatal error of rpc ends the call early. The items that are still undecided
// get that error, and the others keep their results. If such an end races with the last response, the list's Stats may count
// it although all items were decided.
//
// Gather's error is nil if every item succeeded. Otherwise it is the error of the item that is most worth a retry, so that
// a conflict on one item does not hide an outage on another. Items rank in this order, and by their index within a rank:
//
//  1. An item that was still undecided when the call ended, as after a timeout or a Fatal error of rpc.
//  2. An item that lost its quorum to errors of class 0.
//  3. An item that lost its quorum to errors of mixed classes, or to [waitlist.Inconclusive] ones; see [Config].PreferOutage.
//  4. An item for which replicas failed, or whose peers or need are invalid.
//  5. An item that lost its quorum to errors of a class above 0, the lowest class first.
//  6. An item with a Fatal result.
//
// The End of Gather's error is 0 only if no item was sent. If the chosen item was not sent but others were, the End is
// EndUnreachable if skipped peers decided that item, and EndFailed otherwise.
func Gather[P comparable, T any](ctx context.Context, g *Group[P], n int, replicas func(item int) (peers []P, need int, err error),
	rpc func(ctx context.Context, peer P, items []int) ([]Result[T], error), opts GatherOptions[P, T]) ([]Item[P, T], error) {
	c := &gather[P, T]{rpc: rpc}
	c.init(ctx, g, c)
	c.n = max(n, 0)
	c.reported, c.placement = c.n, newPlacement(c.n)
	c.classify, c.cancelUnused, c.adaptive, c.hedge = opts.Classify, opts.CancelUnused, opts.Adaptive, opts.Hedge
	if settled := opts.Settled; settled != nil {
		c.settled = func(err error) {
			c.reporting.Wait() // Settled may recycle the results that the caller's items are made from
			all := c.reportAll()
			c.release()
			settled(all, err)
		}
	}

	var err error
	c.reporting.Add(1)
	sent, rejection := c.send(n, replicas, &opts)
	if sent {
		err = c.wait()
		maskRejections(c.errs)
	}
	items := c.report()
	if c.reporting.Done(); opts.Settled == nil {
		c.release()
		c.dropValues()
	}
	if !sent {
		err = c.settleUnsent(rejection)
	}
	return items, err
}

// gather is the policy of a Gather.
type gather[P comparable, T any] struct {
	itemized[P, T]
	rpc       func(context.Context, P, []int) ([]Result[T], error)
	reporting sync.WaitGroup // until the caller has its items
}

// resultCountError is the failure of a peer whose rpc returned a wrong number of results.
type resultCountError struct{ results, items int }

func (e resultCountError) Error() string {
	return fmt.Sprintf("fanout: rpc returned %d results for %d items", e.results, e.items)
}

func (g *gather[P, T]) send(n int, replicas func(int) ([]P, int, error), opts *GatherOptions[P, T]) (sent bool, err *Error) {
	zones := zoning[P]{opts.Zone, opts.PerZone}
	if g.rpc == nil {
		err = invalidOption("rpc is nil")
	}
	if err = cmp.Or(err, zones.validate(), validateHedge(opts.Hedge, opts.Adaptive)); err != nil {
		return false, g.rejectAll(err)
	}
	return g.itemized.send(n, replicas, zones)
}

func (g *gather[P, T]) invoke(ctx context.Context, p *peer[P, results[T]]) (results[T], error) {
	got, err := g.rpc(ctx, p.name, slices.Clip(p.load.items))
	if err == nil && len(got) != len(p.load.items) {
		err = resultCountError{len(got), len(p.load.items)}
	}
	return results[T]{items: got}, err
}

func (g *gather[P, T]) inspect(got *results[T]) {
	for nth := range got.items {
		err := got.items[nth].Err
		if err == nil {
			continue
		}
		if got.classes == nil {
			if g.checkDeadlines() { // the error may be no more than that
				return
			}
			got.classes = make([]waitlist.Class, len(got.items))
		}
		got.classes[nth] = g.classOf(err)
	}
}

func (g *gather[P, T]) observeItems(got *results[T]) (o itemResults) {
	o.items = len(got.items)
	for nth := range got.items {
		if err := got.items[nth].Err; err != nil && got.classes != nil {
			o.addItemError(err, got.classes[nth])
		} else if err != nil {
			o.addItemError(err, g.classOf(err))
		}
	}
	return o
}
