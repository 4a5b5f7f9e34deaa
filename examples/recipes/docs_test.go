package recipes

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
)

// This file holds the code that the top-level README.md and docs/testing.md show.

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

func marshal[T any](t *testing.T, value T) []byte {
	text, err := json.Marshal(value)
	require.NoError(t, err)
	return text
}
