package recipes

import (
	"context"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/recipes/internal/sim"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
)

// This file holds the code that the top-level README.md and docs/testing.md show, and the test of
// what docs/overload.md advises for a handler like the README's.

func TestWriteTimesOut(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	clock := waitlist.NewFakeClock(time.Now())
	writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour, Clock: clock})
	var replies []error
	require.NoError(t, writes.Add(42, waitlist.All(1, 2), func(out waitlist.Outcome[uint64]) {
		replies = append(replies, out.Err)
	}))
	writes.Ack(42, 1)
	clock.Advance(time.Hour) // the callback runs here
	writes.Ack(42, 2)        // too late
	require.Len(t, replies, 1)
	require.ErrorIs(t, replies[0], waitlist.ErrTimeout)
}

func TestHandlersWriteTimesOut(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	synctest.Test(t, func(t *testing.T) {
		writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour, Executor: waitlist.InOrder()})
		defer writes.Close()
		var mu sync.Mutex // the node's lock, which the callback takes too
		ends := map[uint64]waitlist.End{}
		reply := func(out waitlist.Outcome[uint64]) {
			mu.Lock()
			defer mu.Unlock()
			ends[out.Key] = out.End
		}
		replies := func() map[uint64]waitlist.End {
			mu.Lock()
			defer mu.Unlock()
			return maps.Clone(ends)
		}
		for _, key := range []uint64{42, 43} {
			go func() { assert.NoError(t, writes.Add(key, waitlist.All(1), reply)) }() // a handler
		}
		synctest.Wait() // both writes are parked
		mu.Lock()
		writes.Ack(42, 1)
		mu.Unlock()

		synctest.Wait() // the callback of 42 has returned
		time.Sleep(time.Hour + time.Millisecond)
		synctest.Wait() // the callback of 43 has returned
		require.Equal(t, map[uint64]waitlist.End{42: waitlist.EndReached, 43: waitlist.EndTimedOut}, replies())
	})
}

func handlePut(writes *waitlist.WaitingList[uint64], quorum waitlist.Quorum, send func(id uint64) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		id := rand.Uint64() // from math/rand/v2; a counter would repeat its ids after a restart
		_, err := writes.Wait(r.Context(), id, quorum, func() error { return send(id) })
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func TestHandlePut_RepliesAfterTheQuorumOrTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writes := waitlist.New[uint64](waitlist.Options{})
		defer writes.Close()
		healthy := []waitlist.PeerID{1, 3}
		handler := handlePut(writes, waitlist.Majority(1, 2, 3), func(id uint64) error {
			for _, peer := range healthy {
				go writes.Ack(id, peer)
			}
			return nil
		})
		require.HTTPStatusCode(t, handler, http.MethodPut, "/", nil, http.StatusNoContent)
		healthy = healthy[:1]
		require.HTTPStatusCode(t, handler, http.MethodPut, "/", nil, http.StatusServiceUnavailable)
	})
}

// An ack can outlive the process that asked for it, as in a broker's queue.
func TestHandlePut_AckFromBeforeARestartConfirmsNoNewWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const self, peer = 1, 2
		var delayedAcks []uint64 // the peer's, for the writes of earlier processes
		for range 3 {
			writes := waitlist.New[uint64](waitlist.Options{}) // the node starts
			handler := handlePut(writes, waitlist.Majority(self, peer, 3), func(id uint64) error {
				writes.Ack(id, self)
				for _, earlier := range delayedAcks {
					writes.Ack(earlier, peer)
				}
				delayedAcks = append(delayedAcks, id)
				return nil
			})
			require.HTTPStatusCode(t, handler, http.MethodPut, "/", nil, http.StatusServiceUnavailable,
				"a write that only this node has must not be confirmed")
			writes.Close()
		}
	})
}

func TestHandlePut_IDSurvivesJSONAsAString(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type message struct {
			ID uint64 `json:"id,string"`
		}
		writes := waitlist.New[uint64](waitlist.Options{})
		handler := handlePut(writes, waitlist.All(1), func(id uint64) error {
			var atPeer map[string]any // decodes numbers as floats
			var response message
			require.NoError(t, json.Unmarshal(marshal(t, message{id}), &atPeer))
			require.NoError(t, json.Unmarshal(marshal(t, atPeer), &response))
			writes.Ack(response.ID, 1)
			return nil
		})
		require.HTTPStatusCode(t, handler, http.MethodPut, "/", nil, http.StatusNoContent)
	})
}

// The list's Capacity is the only limit. Three peers serve 100 messages a second, and get 60 writes
// a second. The fault is a burst of requests that are canceled just after their send, as when a
// paused HTTP server resumes, or else an outage that loses all messages for 3 s.
func TestCapacity_CallersThatCancelNeedWithoutCancelAndTimeout(t *testing.T) {
	const speed, rate = 100, 60
	for name, tc := range map[string]struct {
		resends, outage bool
		withoutCancel   bool
		timeout         time.Duration // of the list
	}{
		"cancels":                             {withoutCancel: true, timeout: sim.Timeout},
		"cancels, with resends":               {withoutCancel: true, timeout: sim.Timeout, resends: true},
		"outage":                              {withoutCancel: true, timeout: sim.Timeout, outage: true},
		"outage, with resends":                {withoutCancel: true, timeout: sim.Timeout, outage: true, resends: true},
		"cancels, only Timeout":               {timeout: sim.Timeout},
		"cancels, only Timeout, with resends": {timeout: sim.Timeout, resends: true},
		"outage, only WithoutCancel":          {withoutCancel: true, outage: true},
	} {
		scene := func(w *sim.World) {
			for _, peer := range sim.Three {
				w.SetSpeed(peer, speed)
			}
			r := newResender(waitlist.Options{Capacity: finite.RecommendedLimit(speed, sim.Timeout, 10*ms), Timeout: tc.timeout})
			majority := waitlist.Majority(sim.Roster.IDs(sim.Three...)...)
			var down atomic.Bool
			handle := func(ctx context.Context, afterSend func()) error {
				if tc.withoutCancel {
					ctx = context.WithoutCancel(ctx)
				}
				id := w.LastID.Add(1)
				send := func(to waitlist.PeerID, sentAt time.Duration) {
					if !down.Load() {
						w.Servers[sim.Roster.Label(to)].Submit(1, func() { r.ack(id, to, sentAt) })
					}
					afterSend()
				}
				if tc.resends {
					return r.write(ctx, id, majority, send)
				}
				_, err := r.writes.Wait(ctx, id, majority, func() error {
					for _, peer := range majority.Members() {
						send(peer, r.losses.now())
					}
					return nil
				})
				return err
			}
			l := &sim.Load{World: w, Request: func(ctx context.Context) error { return handle(ctx, func() {}) }}
			l.CheckAllSucceed(rate, 2*time.Second)

			if tc.outage {
				down.Store(true)
				l.Offer(rate, 3*time.Second)
				down.Store(false)
			} else {
				for range 900 {
					client, cancel := context.WithCancel(w.Ctx)
					go handle(client, cancel)
					time.Sleep(200 * ms / 900)
				}
			}

			got := l.Offer(rate, 15*time.Second)
			if failures := got.Rejected + got.Failed; tc.withoutCancel && tc.timeout == sim.Timeout {
				assert.Less(w, failures, rate, "writes must recover within about a second")
			} else {
				assert.Greater(w, failures, 5*rate, "the scene must show why both settings are needed")
			}
		}
		t.Run(name, func(t *testing.T) { sim.WithoutFaults(t, scene) })
	}
}

func marshal[T any](t *testing.T, value T) []byte {
	text, err := json.Marshal(value)
	require.NoError(t, err)
	return text
}
