package recipes

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

const (
	minResendDelay = 20 * time.Millisecond
	maxReordering  = 10 * time.Millisecond // a message that is overtaken by more is taken for lost

	// quietTime must be above the usual gap between the acks of a busy peer. After each longer gap,
	// the peer may get a duplicate of every message in its queue.
	quietTime = 100 * time.Millisecond

	// keepAfterEnd is how long the detector remembers a write that has ended. Keep it at or above
	// the list's Timeout, since a busy peer that lags by more than keepAfterEnd gets no resends.
	keepAfterEnd = 10 * time.Second
)

// writeWithResend succeeds only when a quorum has acked, and until then resends with backoff to each member that has
// not. It is for a transport that loses messages without breaking a connection, such as UDP.
//
// A peer that is only slow gets few duplicates, so writes recover from a stall. For overload, set
// the Capacity of writes by the formula in docs/overload.md. Nothing limits what is sent to a peer
// that the quorum does not need. If that peer becomes needed, writes pause while it processes its
// backlog.
//
// id must be new for each call, even after a restart, since a datagram can outlive its sender. Take
// it from rand.Uint64 of math/rand/v2, and not from a counter.
//
// All calls must share losses. Peers must tolerate duplicates and reordering. Pass every ack, even
// a late one or a duplicate, to losses.record, and then to Ack. Pass a nack only to Nack: a peer
// that has nacked is asked again, unless the nacks have defeated the quorum.
//
// send runs on the list's sweeper, so it must drop a message rather than block. send can still run
// after writeWithResend has returned, so what send reads must not change. Copy a reused buffer
// before the call, not inside send.
func writeWithResend(ctx context.Context, writes *waitlist.WaitingList[uint64], losses *lossDetector, id uint64,
	quorum waitlist.Quorum, send func(waitlist.PeerID)) error {
	firstSent := time.Now()
	lastSent, backoff := firstSent, minResendDelay // an entry's reminders never overlap
	resend := func(t waitlist.Tally) (again time.Duration) {
		peers := slices.Collect(t.Missing())
		for peer := range t.Refused() { // its outage may be over, and an ack replaces its nack
			peers = append(peers, peer)
		}
		peers = slices.DeleteFunc(peers, func(peer waitlist.PeerID) bool { return !losses.allowResend(peer, lastSent) })
		for _, peer := range peers {
			send(peer)
		}
		if len(peers) > 0 {
			lastSent, backoff = time.Now(), min(2*backoff, time.Second)
		}
		return backoff
	}
	forgetLater := func() {} // a rejected write is never remembered
	defer func() { forgetLater() }()
	out, _ := writes.Wait(ctx, id, quorum, func() error {
		forgetLater = losses.remember(id, firstSent)
		for _, peer := range quorum.Members() {
			send(peer)
		}
		return nil
	}, waitlist.Remind(backoff, resend))
	return out.Reason()
}

// lossDetector tells a message that is lost from one that waits at a slow peer. A message is lost
// if the peer has acked a later one, as in TCP. It is also lost if the peer acked anything after it
// was sent and then went quiet, because a peer with a queue would have gone on acking. Otherwise a
// quiet peer may be frozen or cut off, so it gets only one resend per minResendDelay, as a probe.
type lossDetector struct {
	mu        sync.Mutex
	peers     map[waitlist.PeerID]peerProgress
	firstSent map[uint64]time.Time // by id, of the writes that are in flight or have ended lately
}

type peerProgress struct {
	servedTo  time.Time // every message that was sent before this has been served or lost
	lastAck   time.Time
	lastProbe time.Time
}

func newLossDetector() *lossDetector {
	return &lossDetector{peers: map[waitlist.PeerID]peerProgress{}, firstSent: map[uint64]time.Time{}}
}

// remember notes when a write was first sent. The note is deleted keepAfterEnd after the call of
// forgetLater, so that the write's late acks still find it.
func (d *lossDetector) remember(id uint64, firstSent time.Time) (forgetLater func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.firstSent[id] = firstSent
	return func() {
		time.AfterFunc(keepAfterEnd, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			delete(d.firstSent, id)
		})
	}
}

// record notes an ack. Without the late acks and the acks of duplicates, a busy peer would look
// quiet. Do not call record for a nack: a full peer's nack overtakes the messages in its queue,
// which would then look lost.
func (d *lossDetector) record(id uint64, peer waitlist.PeerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[peer]
	p.lastAck = time.Now()
	// The ack may be for any copy of the write, so it shows progress only up to the first copy.
	if firstSent, known := d.firstSent[id]; known {
		if overtaken := firstSent.Add(-maxReordering); overtaken.After(p.servedTo) {
			p.servedTo = overtaken
		}
	}
	d.peers[peer] = p
}

// allowResend reports whether a write that the peer has not acked should be sent again now.
func (d *lossDetector) allowResend(peer waitlist.PeerID, lastSent time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.peers[peer]
	quiet := time.Since(p.lastAck) >= quietTime
	if quiet {
		p.servedTo = p.lastAck
	}
	lost := lastSent.Before(p.servedTo)
	probe := !lost && quiet && time.Since(p.lastProbe) >= minResendDelay
	if probe {
		p.lastProbe = time.Now()
	}
	d.peers[peer] = p
	return lost || probe
}
