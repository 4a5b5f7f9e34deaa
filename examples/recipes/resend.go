package recipes

import (
	"context"
	"time"

	"github.com/waitlist-go/waitlist"
)

// writeWithResend succeeds only when a quorum has acked, and until then resends with backoff to each member that has
// not. It is for a transport that loses messages without breaking a connection, such as UDP.
//
// id must be new for each call. Peers must tolerate duplicates and reordering. Pass their responses to Ack and Nack: a
// peer that has nacked is asked again, unless the nacks have defeated the quorum. send runs on the list's sweeper, so it
// must drop a message rather than block.
func writeWithResend(ctx context.Context, writes *waitlist.WaitingList[uint64], id uint64, quorum waitlist.Quorum,
	send func(waitlist.PeerID)) error {
	backoff := 20 * time.Millisecond
	resend := func(t waitlist.Tally) (again time.Duration) {
		for peer := range t.Missing() {
			send(peer)
		}
		for peer := range t.Refused() { // its outage may be over, and an ack replaces its nack
			send(peer)
		}
		backoff = min(2*backoff, time.Second) // an entry's reminders never overlap
		return backoff
	}
	out, _ := writes.Wait(ctx, id, quorum, func() error {
		for _, peer := range quorum.Members() {
			send(peer)
		}
		return nil
	}, waitlist.Remind(backoff, resend))
	return out.Reason()
}
