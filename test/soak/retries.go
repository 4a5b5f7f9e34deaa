package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Entries with Retain have keys of their own. Claims cannot follow them, since such an entry may end without a waiter,
// and gives its outcome to later ones.
const (
	firstRetryKey = 1 << 32
	retryKeys     = 32
	retention     = 10 * time.Millisecond

	// trackedPeer is named only by these entries and is never down, so its totals are known exactly.
	trackedPeer = 6
)

var retryQuorum = waitlist.Majority(1, 2, trackedPeer)

// retry makes one call on a key with Retain.
func (l *waiting) retry(d dice) {
	key, peer := firstRetryKey+d.Uint64N(retryKeys), waitlist.PeerID(1+d.IntN(2))
	switch d.IntN(5) {
	case 0:
		l.join(d, key)
	case 1:
		l.list.NackAs(key, peer, errSend, waitlist.Class(d.IntN(2)))
	case 2:
		l.list.Ack(key, peer)
	default:
		first, sent := l.attempt(d, key)
		if !sent || first.Err != nil || l.ticking == "unsteady" {
			return
		}
		second, sent := l.attempt(d, key)
		if second.End == 0 && !errors.Is(second.Err, waitlist.ErrFull) || l.now().Sub(first.Since) >= retention {
			return
		}
		l.retries.Add(1)
		if sent || second.End != first.End || second.Tally.String() != first.Tally.String() {
			l.ledger.found("a retry of %+v got %+v; sent again: %v", first, second, sent)
		}
	}
}

// attempt is an idempotent receiver with an impatient client.
func (l *waiting) attempt(d dice, key uint64) (out waitlist.Outcome[uint64], sent bool) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.left()
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(d.IntN(int(100*time.Microsecond))))
	defer cancel()
	out, err := l.list.Wait(ctx, key, retryQuorum, func() error {
		sent = true
		l.requests.Add(1)
		l.responses.Add(1) // first, since a callback inside Ack may exit
		if l.list.Ack(key, trackedPeer) == waitlist.AckDuplicate {
			l.responses.Add(-1)
		}
		if d.IntN(2) == 0 {
			l.list.Ack(key, 1)
		}
		return nil
	}, append(l.options(d, r, false), waitlist.OrJoin(), waitlist.Retain(retention))...)
	r.waited(out.End, err, out.Value, out.Tally)
	return out, sent
}

// comparePeers checks the totals of trackedPeer once the list is done.
func (l *waiting) comparePeers() {
	want := waitlist.PeerStatus{Peer: trackedPeer, Requests: l.requests.Load(), Answers: uint64(l.responses.Load())}
	if got := l.list.Peers(); l.TrackPeers && want.Requests > 0 && !slices.Contains(got, want) || !l.TrackPeers && len(got) > 0 {
		l.ledger.found("Peers is %+v; we counted %+v", got, want)
	}
}
