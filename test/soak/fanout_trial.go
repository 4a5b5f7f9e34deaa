package main

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

const maxItems = 6

// trial plays the peers of one Call, Batch or Gather, and checks what fanout reports against what they did.
type trial struct {
	*group
	first   int // the peer of script[0]
	script  [clusterSize]scriptedRPC
	items   []item
	usesIDs bool // it has a Quorum, which a concurrent Prune may invalidate
	resends bool // a hedged Gather may send a peer several RPCs
	settles bool
	linger  time.Duration // in Settled

	hasSettled atomic.Bool
	outcome    atomic.Pointer[error] // from the caller or Settled, whichever was first
}

// scriptedRPC is what a peer does if it is called, and how far it has got.
type scriptedRPC struct {
	fate    int // out of 100; see serve
	delay   time.Duration
	err     error
	results [maxItems]fanout.Result[int]

	started, succeeded atomic.Bool
	got                [maxItems]atomic.Bool
}

func drawError(d dice) error {
	return oneOf(d, errOutage, errOutage, errOutage, errConflict, errConflict, errInconclusive, errFatal)
}

func newTrial(g *group, d dice, first int) *trial {
	t := &trial{group: g, first: first, settles: d.IntN(4) > 0, linger: oneOf(d, 0, 0, drawDelay(d))}
	for i := range t.script {
		r := &t.script[i]
		r.fate, r.delay, r.err = d.IntN(100), oneOf(d, 0, 0, 0, drawDelay(d)), drawError(d)
		for j := range r.results {
			r.results[j].Value = 10*j + oneOf(d, 1, 1, 1, 2)
		}
	}
	return t
}

func (t *trial) rpcTo(peer int) *scriptedRPC { return &t.script[peer-t.first] }

// serve is the body of every RPC.
func (t *trial) serve(ctx context.Context, peer int, items []int) error {
	r := t.rpcTo(peer)
	t.rpcs.Add(1)
	if r.started.Swap(true) && !t.resends {
		t.found("peer %d got two RPCs from one call", peer)
	}
	for _, i := range items {
		if r.got[i].Swap(true) {
			t.found("peer %d got item %d twice", peer, i)
		}
	}
	defer func() {
		if t.hasSettled.Load() {
			t.found("Settled ran before the RPC to peer %d returned", peer)
		}
		if err := t.outcome.Load(); err != nil && endOf(*err) == 0 {
			t.found("a rejected call sent an RPC: %w", *err)
		}
		t.checkNotDone("an RPC")
	}()
	time.Sleep(r.delay) // ignoring ctx
	switch {
	case r.fate < 1:
		t.panicked.Add(1)
		panic("an RPC panics")
	case r.fate < 2:
		runtime.Goexit()
	case r.fate < 4:
		<-ctx.Done()
		return ctx.Err()
	case r.fate < 15:
		return r.err
	}
	r.succeeded.Store(true)
	return nil
}

// settle is the body of every Settled. peers are those that it got replies of.
func (t *trial) settle(peers []int, err error) {
	if t.hasSettled.Swap(true) {
		t.found("Settled ran twice")
	}
	t.agree(err)
	for i := range t.script {
		if peer := t.first + i; t.script[i].started.Load() && !slices.Contains(peers, peer) {
			t.found("Settled lacks the reply of peer %d", peer)
		}
	}
	if time.Sleep(t.linger); endOf(err) != 0 {
		t.checkNotDone("Settled")
	}
	t.settled.Add(1)
}

// agree checks that the caller and Settled get the same error.
func (t *trial) agree(err error) {
	if !t.outcome.CompareAndSwap(nil, &err) && *t.outcome.Load() != err {
		t.found("one call ended as both %v and %v", *t.outcome.Load(), err)
	}
}

// returned counts the end of the call.
func (t *trial) returned(err error) {
	t.agree(err)
	if t.settles {
		t.toSettle.Add(1)
	}
	if end := endOf(err); end != 0 {
		t.told[end].Add(1)
		t.totals.calls.Add(1)
	} else {
		t.refused.Add(1)
	}
	if err == nil {
		t.totals.successes.Add(1)
	}
	if errors.Is(err, waitlist.ErrInvalidOption) || errors.Is(err, waitlist.ErrInvalidQuorum) && !t.usesIDs {
		t.found("valid input was rejected: %w", err)
	}
}

func endOf(err error) waitlist.End {
	if err == nil {
		return waitlist.EndReached
	}
	return err.(*fanout.Error).End
}

// checkReplies checks that the replies of an item are what its peers returned, and that they justify its error.
func (t *trial) checkReplies(i int, replies []fanout.Reply[int, int], err error) {
	it, votes, failed := t.items[i], map[int]bool{}, map[int]bool{}
	for _, r := range replies {
		rpc := t.rpcTo(r.Peer)
		if r.Err == nil && (!rpc.succeeded.Load() || rpc.results[i] != fanout.Result[int]{Value: r.Value}) {
			t.found("peer %d never returned %+v", r.Peer, r)
		}
		votes[r.Peer] = it.answered || r.Err == nil && (!it.equal || r.Value == replies[0].Value)
		failed[r.Peer] = r.Err != nil
	}
	switch {
	case len(votes) < len(replies):
		t.found("a peer replied twice: %+v", replies)
	case err == nil && !it.met(func(peer int) bool { return votes[peer] }):
		t.found("success without the quorum of %+v: %+v", it, replies)
	case endOf(err) == waitlist.EndUnreachable && !it.equal && it.met(func(peer int) bool { return !failed[peer] }):
		t.found("the quorum of %+v was still reachable: %+v, %w", it, replies, err)
	}
}
