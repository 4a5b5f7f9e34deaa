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
	maxReordering  = 500 * time.Millisecond // a message that is overtaken by more is taken for lost

	// maxProbeDelay must be above the time that a peer needs for one message. Otherwise probes can
	// arrive faster than the peer serves them.
	maxProbeDelay = 500 * time.Millisecond
)

// writeWithResend succeeds only when a quorum has acked, and until then resends with backoff to each member that has
// not. It is for a transport that loses messages without breaking a connection, such as UDP.
//
// A slow peer that acks in order gets few duplicates, so writes recover from a stall. A peer acks
// out of order if it works in parallel, or if it acks from a cache ahead of its queue. Such a peer
// should drop the duplicate of a request that is queued or in progress, since a request looks lost
// when later ones overtake it.
//
// For overload, set the Capacity of writes by the formula in docs/overload.md. Nothing limits what
// is sent to a peer that the quorum does not need. If that peer becomes needed, writes pause while
// it processes its backlog.
//
// id must be new for each call, even after a restart, since a datagram can outlive its sender. Take
// it from rand.Uint64 of math/rand/v2, and not from a counter.
//
// send must put the timestamp sentAt into the message, and the peer must copy that timestamp into
// its ack. The ack of a duplicate carries that duplicate's timestamp, even if the ack comes from a
// cache. Pass every ack, even a late one or a duplicate, to losses.record, and then to Ack. Without
// the timestamps or record, hardly anything is resent.
//
// All calls must share losses. Peers must tolerate duplicates and reordering. Pass a nack only to
// Nack: a peer that has nacked is asked again, unless the nacks have defeated the quorum.
//
// send runs on the list's sweeper, so it must drop a message rather than block. send can still run
// after writeWithResend has returned, so what send reads must not change. Copy a reused buffer
// before the call, not inside send.
func writeWithResend(ctx context.Context, writes *waitlist.WaitingList[uint64], losses *lossDetector, id uint64,
	quorum waitlist.Quorum, send func(peer waitlist.PeerID, sentAt time.Duration)) error {
	firstSent := losses.now()

	// Only the reminders use these two, and an entry's reminders never overlap. The time is kept
	// for each peer, so that a probe of one peer does not count as a resend to another.
	resentAt, backoff := map[waitlist.PeerID]time.Duration{}, minResendDelay
	resend := func(t waitlist.Tally) (again time.Duration) {
		peers := slices.Collect(t.Missing())
		for peer := range t.Refused() { // its outage may be over, and an ack replaces its nack
			peers = append(peers, peer)
		}
		peers = slices.DeleteFunc(peers, func(peer waitlist.PeerID) bool {
			return !losses.allowResend(peer, max(firstSent, resentAt[peer]))
		})
		for _, peer := range peers {
			resentAt[peer] = losses.now()
			send(peer, resentAt[peer])
		}
		if len(peers) > 0 {
			backoff = min(2*backoff, time.Second)
		}
		return backoff
	}
	out, _ := writes.Wait(ctx, id, quorum, func() error {
		for _, peer := range quorum.Members() {
			send(peer, firstSent)
		}
		return nil
	}, waitlist.Remind(backoff, resend))
	return out.Reason()
}

// lossDetector tells a message that is lost from one that waits at a slow peer. A message is taken
// for lost only if the peer has acked one that was sent later. Silence is never taken for loss,
// because resending the queue of a slow peer would make that peer slower still. A silent peer gets
// one message at a time as a probe, and the ack of a probe shows which earlier messages were lost.
//
// A timestamp is the time since the detector was made.
type lossDetector struct {
	start time.Time

	mu    sync.Mutex
	peers map[waitlist.PeerID]peerProgress
}

type peerProgress struct {
	latestAcked    time.Duration // the latest timestamp that the peer has copied into an ack
	roundTrip      time.Duration // smoothed, as in RFC 6298
	deviation      time.Duration // of the round trip
	lastAckOrProbe time.Duration // a timestamp
	probeDelay     time.Duration // zero before the first ack or probe
}

// overdueAfter returns the time after which an ack is overdue. It allows for the deviation, since
// a peer with a pool of workers acks out of order.
func (p peerProgress) overdueAfter() time.Duration {
	return max(p.roundTrip+4*p.deviation, minResendDelay)
}

func newLossDetector() *lossDetector {
	return &lossDetector{start: time.Now(), peers: map[waitlist.PeerID]peerProgress{}}
}

func (d *lossDetector) now() time.Duration { return time.Since(d.start) }

// record notes an ack, and the timestamp that the ack carries. Do not call record for a nack: a
// full peer's nack overtakes the messages in its queue, which would then look lost.
func (d *lossDetector) record(peer waitlist.PeerID, sentAt time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, now := d.peers[peer], d.now()
	if sentAt > now { // it is from before a restart, and would make every message look lost
		return
	}
	if sentAt < p.latestAcked-maxReordering { // one held datagram would inflate the round trip
		return
	}
	sample := now - sentAt
	p.deviation += ((sample - p.roundTrip).Abs() - p.deviation) / 4
	p.roundTrip += (sample - p.roundTrip) / 8
	p.latestAcked = max(p.latestAcked, sentAt)
	p.lastAckOrProbe, p.probeDelay = now, min(p.overdueAfter(), maxProbeDelay)
	d.peers[peer] = p
}

// allowResend reports whether a write that the peer has not acked should be sent again now. sentAt
// is the timestamp of the write's last message to that peer.
func (d *lossDetector) allowResend(peer waitlist.PeerID, sentAt time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, now := d.peers[peer], d.now()
	overtakenBy := p.latestAcked - sentAt
	if overtakenBy > 0 && now-sentAt >= p.overdueAfter() {
		return true
	}
	if overtakenBy > maxReordering { // it need not be overdue, since a stall inflates the round trip
		return true
	}

	// If a whole burst is lost, no later ack shows the loss, so the message may go as a probe.
	delay := max(p.probeDelay, minResendDelay)
	if now-sentAt < delay || now-p.lastAckOrProbe < delay {
		return false
	}
	// The delay grows slowly, since doubling would notice the end of an outage late.
	p.lastAckOrProbe, p.probeDelay = now, min(delay+delay/8, maxProbeDelay)
	d.peers[peer] = p
	return true
}
