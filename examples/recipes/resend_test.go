package recipes

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestResend_LostMessagesFailNoWrite(t *testing.T) {
	simulate(t, func(w *world) {
		writes := waitlist.New[uint64](waitlist.Options{Timeout: faultsLast + recovery})
		var stored set[at[uint64]]
		w.clients(func(ctx context.Context, client int) error {
			patient, id := client%2 == 0, w.lastID.Add(1)
			if patient {
				ctx = w.ctx
			}
			err := writeWithResend(ctx, writes, id, waitlist.Majority(roster.IDs(three...)...), func(to waitlist.PeerID) {
				peer := roster.Label(to)
				w.send(func() {
					if peer == "a" && w.fault() { // two nacks would end the write
						w.send(func() { writes.Nack(id, to, errOutage) }, peer)
						return
					}
					stored.add(at[uint64]{peer, id})
					w.send(func() { writes.Ack(id, to) }, peer)
				}, peer)
			})
			assert.True(w, err == nil || !patient, "%v", err)
			assert.True(w, err != nil || count(&stored, id) >= 2, "succeeded without a majority")
			return err
		})
	})
}

func TestResend_PeerThatReportedAnOutageIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const healthy, recovers, dead = 1, 2, 3
		writes := waitlist.New[uint64](waitlist.Options{})
		var sent locked[[dead + 1]int]
		err := writeWithResend(t.Context(), writes, 7, waitlist.Majority(healthy, recovers, dead), func(peer waitlist.PeerID) {
			sent.with(func(sent *[dead + 1]int) {
				if sent[peer]++; peer == recovers && sent[peer] == 1 {
					writes.Nack(7, peer, errOutage)
				} else if peer != dead {
					writes.Ack(7, peer)
				}
			})
		})
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, [...]int{healthy: 1, recovers: 2, dead: 2}, sent.v)
	})
}

func TestResend_RejectionIsAnError(t *testing.T) {
	writes := waitlist.New[uint64](waitlist.Options{})
	writes.Close()
	require.ErrorIs(t, writeWithResend(t.Context(), writes, 7, waitlist.All(1), nil), waitlist.ErrClosed)
}
