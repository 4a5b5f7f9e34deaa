package fanout

import (
	"context"
	"fmt"
	"math"
	"slices"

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

	// CancelUnused is as in [Options], except that a failed zone cancels nothing, since other items may need its peers.
	CancelUnused bool

	// Classify is as in [Options]. It is called for the error of rpc and for each Result.Err.
	Classify func(error) waitlist.Class

	// Settled is as in [Options]. It gets all n items, in slices of its own, each with its Err and the replies of all its
	// peers. An item that was not sent has no replies.
	Settled func(all []Item[P, T], err error)
}

// Gather is n Calls that share one RPC per peer: a multi-get, or a batch write that reports each item. It returns n items
// as soon as all are decided, even with an error. An item that fails does not stop the others.
//
// replicas and items are as in [Batch]. An item is not sent, and its error has an End of 0, if replicas fails for it, its
// peers or need are invalid, or skipped peers decide it. No peer gets an empty RPC.
//
// rpc returns one result for each of items, in order, in a slice that Gather keeps. Its own error fails all these items
// at that peer, and so does a wrong number of results, in class 0. A Result.Err fails one item at that peer or, if it is
// [waitlist.Fatal], altogether. It does not count against the peer's health, so report a broken peer by rpc's error.
//
// The end of ctx, the Timeout, Close, FailAll or a Fatal error of rpc is the error of all items that are still undecided.
// A rejection of the whole, such as [waitlist.ErrFull], is the error of every item. Decided items keep their results, even
// if such an end races with the last response and is what the list's Stats count.
//
// Gather's error is nil if every item succeeded. Otherwise it is the one most worth a retry, so that a conflict never
// hides an outage. That is the error of the first item that was
//
//  1. still undecided; or else
//  2. lost to class 0,
//  3. lost to no single class,
//  4. rejected by replicas or as invalid,
//  5. lost to class 1, then 2 and so on,
//  6. failed by a Fatal result.
//
// Its End is 0 only if no item was sent. Otherwise an item's 0 becomes EndUnreachable for skipped peers, or EndFailed.
func Gather[P comparable, T any](ctx context.Context, g *Group[P], n int, replicas func(item int) (peers []P, need int, err error),
	rpc func(ctx context.Context, peer P, items []int) ([]Result[T], error), opts GatherOptions[P, T]) ([]Item[P, T], error) {
	c := &gather[P, T]{rpc: rpc, n: max(n, 0)}
	c.init(ctx, g, c)
	c.classify, c.cancelUnused = opts.Classify, opts.CancelUnused
	if settled := opts.Settled; settled != nil {
		c.settled = func(_ []Reply[P, results[T]], err error) { settled(c.report(len(c.replicas), c.appendAll), err) }
	}
	var err error
	if rejection := c.send(n, replicas, zoning[P]{opts.Zone, opts.PerZone}); rejection != nil || c.key == 0 {
		err = c.settleUnsent(c.rejectAll(rejection))
	} else {
		err = c.wait()
	}
	items := c.report(c.countReplies(), c.appendReplies)
	if opts.Settled == nil { // or it may be making its own report
		c.recycle()
	}
	return items, err
}

// gather is the policy of a Gather.
type gather[P comparable, T any] struct {
	itemized[P, results[T]]
	rpc func(context.Context, P, []int) ([]Result[T], error)
	n   int

	// Guarded by mu.
	errs      []*Error // by item; nil until one fails
	worst     *Error   // of errs, the one most worth a retry
	worstRank int
}

// results is the value of a Gather's RPC.
type results[T any] struct {
	items   []Result[T]
	classes []waitlist.Class // of the items' errors; nil if there are none
}

// The ranks of item errors, the one most worth a retry first. A loss to a class above 0 has that class as its rank.
const (
	rankUndecided = iota - 3
	rankOutage
	rankMixed
	rankRejected
	rankFatal = math.MaxInt
)

// resultCountError is the failure of a peer whose rpc returned a wrong number of results.
type resultCountError struct{ results, items int }

func (e resultCountError) Error() string {
	return fmt.Sprintf("fanout: rpc returned %d results for %d items", e.results, e.items)
}

// send starts the flight if any item can be sent. Its error is a rejection of the whole.
func (g *gather[P, T]) send(n int, replicas func(int) ([]P, int, error), zones zoning[P]) *Error {
	if g.rpc == nil {
		return invalidOption("rpc is nil")
	}
	if err := zones.validate(); err != nil {
		return err
	}
	if err := g.place(n, replicas, zones, func(err *Error) *Error { g.failLocked(err, rankRejected); return nil }); err != nil {
		return err
	}
	placed := g.open
	if g.skipUnavailable() != nil || g.open == 0 { // the items have the errors
		return nil
	}
	if g.open < placed {
		g.assign()
	}
	return g.startAll()
}

// rejectAll gives every item the error, if there is one. It returns the error of a Gather that has sent nothing.
func (g *gather[P, T]) rejectAll(err *Error) *Error {
	for i := 0; err != nil && i < g.n; i++ {
		g.failLocked(err.clone().at(i), rankUndecided)
	}
	if g.worst != nil {
		return g.worst
	}
	return err
}

func (g *gather[P, T]) invoke(ctx context.Context, i int) (results[T], error) {
	items := g.itemsOf(i)
	got, err := g.rpc(ctx, g.peers[i].name, items)
	if err == nil && len(got) != len(items) {
		err = resultCountError{len(got), len(items)}
	}
	return results[T]{items: got}, err
}

func (g *gather[P, T]) inspect(i int) {
	got := &g.peers[i].value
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

func (g *gather[P, T]) observeItems(i int) (o itemResults) {
	got := &g.peers[i].value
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

func (g *gather[P, T]) failureOf(index int, member int32) (waitlist.Class, error) {
	at := g.startOf(index) + member
	p := &g.peers[g.replicas[at]]
	if p.status != succeeded || p.value.classes == nil {
		return p.class, p.failure
	}
	return p.value.classes[g.nth[at]], p.value.items[g.nth[at]].Err
}

func (g *gather[P, T]) judgeLocked(i int) (done bool, err *Error) {
	p := &g.peers[i]
	allOK := p.status == succeeded && p.value.classes == nil
	for nth, index := range g.itemsOf(i) {
		if g.countItemLocked(index, allOK || p.status == succeeded && p.value.items[nth].Err == nil) {
			g.judgeResultLocked(index, i)
		}
	}
	if g.open > 0 {
		return false, nil
	}
	return true, g.summaryLocked()
}

// judgeResultLocked judges an item after the response of a peer.
func (g *gather[P, T]) judgeResultLocked(index, peer int) {
	member := int32(slices.Index(g.replicasOf(index), int32(peer)))
	if class, failure := g.failureOf(index, member); class == waitlist.Fatal {
		g.decideLocked(index)
		g.loseLocked(index, fatal(failure), rankFatal)
	} else if err, defeated := g.judgeItemLocked(index, g); err != nil {
		g.loseLocked(index, err, rankOfLoss(class, defeated))
	}
}

func rankOfLoss(last waitlist.Class, defeated bool) int {
	switch {
	case !defeated:
		return rankMixed
	case last == 0:
		return rankOutage
	}
	return int(last)
}

// loseLocked fails an item that was placed, and names its peers in the error.
func (g *gather[P, T]) loseLocked(index int, err *Error, rank int) {
	if started := g.key != 0; !started {
		err.End = 0
	}
	replicas := g.replicasOf(index)
	err.peers = make([]peerError, 0, len(replicas))
	for member, peer := range replicas {
		p := &g.peers[peer]
		if _, failure := g.failureOf(index, int32(member)); failure != nil || p.unheard() {
			err.peers = append(err.peers, peerError{p.name, failure})
		}
	}
	g.failLocked(err.at(index), rank)
}

func (g *gather[P, T]) failLocked(err *Error, rank int) {
	if g.errs == nil {
		g.errs = make([]*Error, g.n)
	}
	g.errs[err.Item] = err
	if g.worst == nil || rank < g.worstRank || rank == g.worstRank && err.Item < g.worst.Item {
		g.worst, g.worstRank = err, rank
	}
}

// summaryLocked returns the error of a Gather that has sent something.
func (g *gather[P, T]) summaryLocked() *Error {
	if g.worst == nil || g.worst.End != 0 {
		return g.worst
	}
	err := g.worst.clone()
	if err.End = waitlist.EndUnreachable; g.worstRank == rankRejected {
		err.End = waitlist.EndFailed
	}
	return err
}

func (g *gather[P, T]) endedLocked() {
	for index := 0; g.open > 0; index++ {
		if !g.items[index].decided() {
			g.decideLocked(index)
			g.loseLocked(index, g.err.clone(), rankUndecided)
		}
	}
	g.err = g.summaryLocked()
}
