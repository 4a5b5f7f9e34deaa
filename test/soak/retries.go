package main

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist"
)

// Entries with Retain use a separate range of keys. A callTracker cannot count their outcomes,
// since such an entry may end with no request waiting, and gives its outcome to later requests.
const (
	firstRetryKey = 1 << 32
	retryKeys     = 32
	retention     = 10 * time.Millisecond

	// trackedPeer is a member only of retryQuorum and is never down, so the soak can predict its
	// counts in Peers exactly.
	trackedPeer = 6
)

var retryQuorum = waitlist.Majority(1, 2, trackedPeer)

// retry makes a random call on a key with Retain. After a successful Wait, it checks that a retry
// gets the same outcome without sending again.
func (l *waitingDriver) retry(rng random) {
	key, peer := firstRetryKey+rng.Uint64N(retryKeys), waitlist.PeerID(1+rng.IntN(2))
	switch rng.IntN(5) {
	case 0:
		l.join(rng, key)
	case 1:
		l.list.NackAs(key, peer, errSend, waitlist.Class(rng.IntN(2)))
	case 2:
		l.list.Ack(key, peer)
	default:
		first, sent := l.attempt(rng, key)
		if !sent || first.Err != nil || l.clockKind == "unsteady" {
			return
		}
		second, sent := l.attempt(rng, key)
		if second.End == 0 && !errors.Is(second.Err, waitlist.ErrFull) || l.now().Sub(first.Since) >= retention {
			return
		}
		l.retries.Add(1)
		if sent || second.End != first.End || second.Tally.String() != first.Tally.String() {
			l.ledger.failf("a retry of %+v got %+v; sent again: %v", first, second, sent)
		}
	}
}

// attempt calls Wait with OrJoin, Retain and a very short deadline. It returns the outcome, and
// whether the send function was called.
func (l *waitingDriver) attempt(rng random, key uint64) (out waitlist.Outcome[uint64], sent bool) {
	r := &request{ledger: &l.ledger, isWait: true}
	defer r.recordIfExited()
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(rng.IntN(int(100*time.Microsecond))))
	defer cancel()
	out, err := l.list.Wait(ctx, key, retryQuorum, func() error {
		sent = true
		l.requests.Add(1)
		l.responses.Add(1) // count before calling Ack, in which a callback may exit the goroutine
		if l.list.Ack(key, trackedPeer) == waitlist.AckDuplicate {
			l.responses.Add(-1)
		}
		if rng.IntN(2) == 0 {
			l.list.Ack(key, 1)
		}
		return nil
	}, append(l.drawAddOptions(rng, r, false), waitlist.OrJoin(), waitlist.Retain(retention))...)
	r.recordWait(out.End, err, out.Value, out.Tally)
	return out, sent
}

// comparePeers checks the counts that Peers reports for trackedPeer. Done must be closed.
func (l *waitingDriver) comparePeers() {
	want := waitlist.PeerStatus{Peer: trackedPeer, Requests: l.requests.Load(), Answers: uint64(l.responses.Load())}
	if got := l.list.Peers(); l.TrackPeers && want.Requests > 0 && !slices.Contains(got, want) || !l.TrackPeers && len(got) > 0 {
		l.ledger.failf("Peers returned %+v, but the soak counted %+v", got, want)
	}
}
