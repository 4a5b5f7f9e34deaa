package recipes

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/waitlist-go/waitlist"
)

const minResendDelay = 20 * time.Millisecond

// writeWithResend succeeds only when a quorum has acked, and until then resends with backoff to each member that has
// not. It is for a transport that loses messages without breaking a connection, such as UDP.
//
// A peer that is only slow gets few duplicates, so writes recover from a stall. For overload, set the Capacity of writes
// to about a tenth of what the slowest needed peer answers within a timeout. Nothing limits what a peer that is not
// needed is sent, so writes pause while it works off its buffers once it is.
//
// id must be new for each call, and all calls must share losses. Peers must tolerate duplicates and reordering. Pass their
// responses to Ack and Nack: a peer that has nacked is asked again, unless the nacks have defeated the quorum. send runs
// on the list's sweeper, so it must drop a message rather than block.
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

// lossDetector tells a message that is lost from one that waits at a slow peer, as TCP does: it is lost if the peer has
// acked a later one. Without such an ack, a peer gets only one resend in each minResendDelay, as a probe. So a large burst
// that suffers heavy loss, with no write after it, recovers slowly.
type lossDetector struct {
	mu     sync.Mutex
	acked  map[waitlist.PeerID]time.Time // when the latest write that the peer has acked was first sent
	probed map[waitlist.PeerID]time.Time
}

func newLossDetector() *lossDetector {
	return &lossDetector{acked: map[waitlist.PeerID]time.Time{}, probed: map[waitlist.PeerID]time.Time{}}
}

// record notes the acks of a write that has ended.
func (d *lossDetector) record(t waitlist.Tally, firstSent time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for peer := range t.Acked() {
		if firstSent.After(d.acked[peer]) {
			d.acked[peer] = firstSent
		}
	}
}

// allowResend reports whether a write that the peer has not acked should be sent again now.
func (d *lossDetector) allowResend(peer waitlist.PeerID, lastSent time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.acked[peer].After(lastSent) {
		return true
	}
	if time.Since(d.probed[peer]) < minResendDelay {
		return false
	}
	d.probed[peer] = time.Now()
	return true
}
