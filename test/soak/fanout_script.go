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

// A scriptedCall simulates the peers of one Call, Batch or Gather. It checks the results that
// fanout reports against the results that those peers returned.
type scriptedCall struct {
	*group
	first        int // the peer of script[0]
	script       [clusterSize]scriptedRPC
	items        []item
	usesIDs      bool // the call sets Options.Quorum, which a concurrent Prune may invalidate
	resends      bool // a hedged Gather may send a peer several RPCs
	settles      bool
	settledDelay time.Duration // how long the Settled callback sleeps

	hasSettled atomic.Bool
	outcome    atomic.Pointer[error] // the call's error, as first seen by the caller or Settled
}

// A scriptedRPC says how one peer behaves if it is called, and records the progress of its RPC.
type scriptedRPC struct {
	behavior int // from 0 to 99; selects a case in serve
	delay    time.Duration
	err      error
	results  [maxItems]fanout.Result[int]

	started, succeeded atomic.Bool
	got                [maxItems]atomic.Bool
}

func drawError(rng random) error {
	return oneOf(rng, errOutage, errOutage, errOutage, errConflict, errConflict, errInconclusive, errFatal)
}

func newScriptedCall(g *group, rng random, first int) *scriptedCall {
	t := &scriptedCall{group: g, first: first, settles: rng.IntN(4) > 0, settledDelay: oneOf(rng, 0, 0, drawDelay(rng))}
	for i := range t.script {
		r := &t.script[i]
		r.behavior, r.delay, r.err = rng.IntN(100), oneOf(rng, 0, 0, 0, drawDelay(rng)), drawError(rng)
		for j := range r.results {
			r.results[j].Value = 10*j + oneOf(rng, 1, 1, 1, 2)
		}
	}
	return t
}

func (t *scriptedCall) rpcTo(peer int) *scriptedRPC { return &t.script[peer-t.first] }

// serve is the body of every RPC.
func (t *scriptedCall) serve(ctx context.Context, peer int, items []int) error {
	r := t.rpcTo(peer)
	t.rpcs.Add(1)
	if r.started.Swap(true) && !t.resends {
		t.failf("peer %d got two RPCs from one call", peer)
	}
	for _, i := range items {
		if r.got[i].Swap(true) {
			t.failf("peer %d got item %d twice", peer, i)
		}
	}
	defer func() {
		if t.hasSettled.Load() {
			t.failf("Settled ran before the RPC to peer %d returned", peer)
		}
		if err := t.outcome.Load(); err != nil && endOf(*err) == 0 {
			t.failf("a rejected call sent an RPC: %w", *err)
		}
		t.checkNotDone("an RPC")
	}()
	time.Sleep(r.delay) // simulates a peer that ignores ctx
	switch {
	case r.behavior < 1:
		t.panicked.Add(1)
		panic("an RPC panics")
	case r.behavior < 2:
		runtime.Goexit()
	case r.behavior < 4:
		<-ctx.Done()
		return ctx.Err()
	case r.behavior < 15:
		return r.err
	}
	r.succeeded.Store(true)
	return nil
}

// onSettled is the body of every Settled callback. peers lists the peers whose replies the callback
// received.
func (t *scriptedCall) onSettled(peers []int, err error) {
	if t.hasSettled.Swap(true) {
		t.failf("Settled ran twice")
	}
	t.checkSameError(err)
	for i := range t.script {
		if peer := t.first + i; t.script[i].started.Load() && !slices.Contains(peers, peer) {
			t.failf("Settled lacks the reply of peer %d", peer)
		}
	}
	if time.Sleep(t.settledDelay); endOf(err) != 0 {
		t.checkNotDone("Settled")
	}
	t.settled.Add(1)
}

// checkSameError checks that the caller and the Settled callback get the same error.
func (t *scriptedCall) checkSameError(err error) {
	if !t.outcome.CompareAndSwap(nil, &err) && *t.outcome.Load() != err {
		t.failf("one call ended as both %v and %v", *t.outcome.Load(), err)
	}
}

// recordReturn counts and checks the error that the call has returned.
func (t *scriptedCall) recordReturn(err error) {
	t.checkSameError(err)
	if t.settles {
		t.toSettle.Add(1)
	}
	if end := endOf(err); end != 0 {
		t.outcomes[end].Add(1)
		t.totals.calls.Add(1)
	} else {
		t.rejected.Add(1)
	}
	if err == nil {
		t.totals.successes.Add(1)
	}
	if errors.Is(err, waitlist.ErrInvalidOption) || errors.Is(err, waitlist.ErrInvalidQuorum) && !t.usesIDs {
		t.failf("valid input was rejected: %w", err)
	}
}

func endOf(err error) waitlist.End {
	if err == nil {
		return waitlist.EndReached
	}
	return err.(*fanout.Error).End
}

// checkReplies checks that the replies for item i equal the results that its peers returned, and
// that err is consistent with those replies.
func (t *scriptedCall) checkReplies(i int, replies []fanout.Reply[int, int], err error) {
	it, votes, failed := t.items[i], map[int]bool{}, map[int]bool{}
	for _, r := range replies {
		rpc := t.rpcTo(r.Peer)
		if r.Err == nil && (!rpc.succeeded.Load() || rpc.results[i] != fanout.Result[int]{Value: r.Value}) {
			t.failf("peer %d never returned %+v", r.Peer, r)
		}
		votes[r.Peer] = it.answered || r.Err == nil && (!it.equal || r.Value == replies[0].Value)
		failed[r.Peer] = r.Err != nil
	}
	switch {
	case len(votes) < len(replies):
		t.failf("a peer replied twice: %+v", replies)
	case err == nil && !it.met(func(peer int) bool { return votes[peer] }):
		t.failf("success without the quorum of %+v: %+v", it, replies)
	case endOf(err) == waitlist.EndUnreachable && !it.equal && it.met(func(peer int) bool { return !failed[peer] }):
		t.failf("the quorum of %+v was still reachable: %+v, %w", it, replies, err)
	}
}
