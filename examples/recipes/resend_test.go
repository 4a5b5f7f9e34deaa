package recipes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

func TestResend_LostMessagesFailNoWrite(t *testing.T) {
	simulate(t, func(w *world) {
		writes := waitlist.New[uint64](waitlist.Options{Timeout: faultsLast + recovery})
		losses := newLossDetector()
		var stored set[at[uint64]]
		w.clients(func(ctx context.Context, client int) error {
			patient, id := client%2 == 0, w.lastID.Add(1)
			if patient {
				ctx = w.ctx
			}
			err := writeWithResend(ctx, writes, losses, id, waitlist.Majority(roster.IDs(three...)...), func(to waitlist.PeerID) {
				peer := roster.Label(to)
				w.send(func() {
					if w.serve(peer); peer == "a" && w.fault() { // two nacks would end the write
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
		err := writeWithResend(t.Context(), writes, newLossDetector(), 7, waitlist.Majority(healthy, recovers, dead), func(peer waitlist.PeerID) {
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
	require.ErrorIs(t, writeWithResend(t.Context(), writes, newLossDetector(), 7, waitlist.All(1), nil), waitlist.ErrClosed)
}

// resendTo returns a write to three peers, on a network that loses the messages and responses for which lost says so.
func resendTo(w *world, capacity int, lost func(peer string) bool) func(context.Context) error {
	writes, losses := waitlist.New[uint64](waitlist.Options{Capacity: capacity}), newLossDetector()
	majority := waitlist.Majority(roster.IDs(three...)...)
	return func(ctx context.Context) error {
		id := w.lastID.Add(1)
		return writeWithResend(ctx, writes, losses, id, majority, func(to waitlist.PeerID) {
			if peer := roster.Label(to); !lost(peer) {
				w.send(func() {
					if w.serve(peer); !lost(peer) {
						writes.Ack(id, to)
					}
				})
			}
		})
	}
}

func noLoss(string) bool { return false }

func TestResend_OneStallDoesNotStartAStormOfResends(t *testing.T) {
	for _, capacity := range []int{0, advisedLimit} {
		for _, stall := range []time.Duration{timeout / 10, 2 * timeout} {
			t.Run(fmt.Sprint("capacity ", capacity, ", stall of ", stall), func(t *testing.T) {
				withoutFaults(t, func(w *world) {
					l := &load{world: w, request: resendTo(w, capacity, noLoss)}
					l.checkAllSucceed(speed/2, timeout)
					for _, peer := range three {
						w.freeze(peer, stall)
					}
					l.offer(speed/2, 3*stall)
					l.checkAllSucceed(speed/2, 3*timeout)
				})
			})
		}
	}
}

// Each pause is longer than quietTime, so the peers' queues look lost.
func TestResend_RepeatedPausesDoNotStartAStormOfResends(t *testing.T) {
	withoutFaults(t, func(w *world) {
		l := &load{world: w, request: resendTo(w, 0, noLoss)}
		for range 5 {
			for _, peer := range three {
				w.freeze(peer, 2*quietTime)
			}
			l.checkAllSucceed(0.7*speed, 2*timeout)
		}
	})
}

func TestResend_HeavyLossFailsNoWriteUnderLoadEvenWithADeadPeer(t *testing.T) {
	withoutFaults(t, func(w *world) {
		lost := func(peer string) bool { return peer == "c" || w.intN(10) == 0 }
		write := resendTo(w, 0, lost)
		l := &load{world: w, request: func(context.Context) error { return write(w.ctx) }} // the list's timeout is longer
		l.checkAllSucceed(speed/2, 15*timeout)
	})
}

func TestResend_BurstThatIsLostWholeIsResentThoughNoWriteFollows(t *testing.T) {
	withoutFaults(t, func(w *world) {
		write := resendTo(w, 0, func(string) bool { return w.now() < timeout/10 })
		var writers sync.WaitGroup
		for range 50 {
			writers.Go(func() { assert.NoError(w, write(w.ctx)) })
		}
		writers.Wait()
		assert.Less(w, w.now(), 2*timeout)
	})
}

// The writes wait out an outage, and none follows them, so no later ack shows which of their resends were lost.
func TestResend_WritesThatPileUpInAnOutageSurviveLossAfterIt(t *testing.T) {
	const outage = 3 * time.Second
	for name, tc := range map[string]struct {
		writes    int
		spread    time.Duration // over which the writes start
		loseOneIn int
		dead      string
	}{
		"steady":           {writes: 3000, spread: outage, loseOneIn: 10},
		"burst":            {writes: 500, loseOneIn: 10},
		"with a dead peer": {writes: 1000, spread: outage, loseOneIn: 50, dead: "c"},
	} {
		t.Run(name, func(t *testing.T) {
			quick.Long(t, "burst")
			withoutFaults(t, func(w *world) {
				for _, peer := range three {
					w.setSpeed(peer, 10*speed)
				}
				write := resendTo(w, 0, func(peer string) bool {
					return w.now() < outage || peer == tc.dead || w.intN(tc.loseOneIn) == 0
				})
				var writers sync.WaitGroup
				var failed atomic.Int64
				for range tc.writes {
					writers.Go(func() {
						if write(w.ctx) != nil {
							failed.Add(1)
						}
					})
					time.Sleep(tc.spread / time.Duration(tc.writes))
				}
				writers.Wait()
				assert.Zero(w, failed.Load())
			})
		})
	}
}

func TestResend_WriteThatAnotherRejectionCancelsIsNotTakenForRejected(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	send := func(waitlist.PeerID) { cancel(waitlist.ErrNotParked) } // as an errgroup does
	err := writeWithResend(ctx, waitlist.New[uint64](waitlist.Options{}), newLossDetector(), 7, waitlist.All(1), send)
	require.Error(t, err)
	require.NotErrorIs(t, err, waitlist.ErrNotParked)
}

func TestResend_OverloadKeepsItsGoodput(t *testing.T) {
	checkOverload(t, speed, nearlyAll, func(w *world) func(context.Context) error {
		return resendTo(w, advisedLimit, noLoss)
	})
}
