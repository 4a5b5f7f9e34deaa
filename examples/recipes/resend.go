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
)

// writeWithResend succeeds only when a quorum has acked, and until then resends with backoff to each member that has
// not. It is for a transport that loses messages without breaking a connection, such as UDP.
//
// A peer that is only slow usually gets few duplicates. For overload, set the Capacity of writes by
// the formula in docs/overload.md. Nothing limits what is sent to a peer that the quorum does not
// need. If that peer becomes needed, writes pause while it processes its backlog.
//
// losses learns only from the acks that arrive before a write ends, so it can mistake a busy peer
// for a quiet one, and resend that peer's whole queue. After a stall of a few seconds, those
// duplicates can fail most writes long after the stall has ended, even with that Capacity. A peer
// that always acks after the quorum also looks quiet. If a write needs that peer and its message is
// lost, the write can time out without a resend.
//
// id must be new for each call, even after a restart, since a datagram can outlive its sender. Take
// it from rand.Uint64 of math/rand/v2, and not from a counter.
//
// All calls must share losses. Peers must tolerate duplicates and reordering. Pass their
// responses to Ack and Nack: a peer that has nacked is asked again, unless the nacks have defeated the quorum. send runs
// on the list's sweeper, so it must drop a message rather than block.
//
// send can still run after writeWithResend has returned, so what send reads must not change. Copy a
// reused buffer before the call, not inside send.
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
	out, _ := writes.Wait(ctx, id, quorum, func() error {
		for _, peer := range quorum.Members() {
			send(peer)
		}
		return nil
	}, waitlist.Remind(backoff, resend))
	losses.record(out.Tally, firstSent)
	return out.Reason()
}

// lossDetector tells a message that is lost from one that waits at a slow peer. A message is lost
// if the peer has acked a later one, as in TCP. It is also lost if the peer acked anything after it
// was sent and then went quiet, because a peer with a queue would have gone on acking. Otherwise a
// quiet peer may be frozen or cut off, so it gets only one resend per minResendDelay, as a probe.
type lossDetector struct {
	mu    sync.Mutex
	peers map[waitlist.PeerID]peerProgress
}

type peerProgress struct {
	servedTo  time.Time // every message that was sent before this has been served or lost
	lastAck   time.Time // when the latest write that the peer had acked ended
	lastProbe time.Time
}

func newLossDetector() *lossDetector {
	return &lossDetector{peers: map[waitlist.PeerID]peerProgress{}}
}

// record notes the acks of a write that has ended.
func (d *lossDetector) record(t waitlist.Tally, firstSent time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for peer := range t.Acked() {
		p := d.peers[peer]
		p.lastAck = time.Now()
		if overtaken := firstSent.Add(-maxReordering); overtaken.After(p.servedTo) {
			p.servedTo = overtaken
		}
		d.peers[peer] = p
	}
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
