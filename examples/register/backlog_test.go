package main

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

// In these tests, a peer pauses while a thousand writes or more are waiting for it.

func startWrites(n *node, count int) (clients []client) {
	for range count {
		clients = append(clients, startWrite(n, "v"))
	}
	return clients
}

func requireReplies(t *testing.T, clients []client, want error) {
	t.Helper()
	for _, c := range clients {
		require.ErrorIs(t, c.onlyReply(t), want)
	}
}

func TestRetriesSucceedAfterBothPeersHavePaused(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, clock *waitlist.FakeClock) {
		fra, lon := connect(t, n, "fra"), connect(t, n, "lon")
		first := startWrites(n, maxRequests)
		advance(clock, timeout)
		requireReplies(t, first, waitlist.ErrTimeout)

		retries := startWrites(n, maxRequests)
		fra.ackAll()
		lon.ackAll()
		requireReplies(t, retries, nil)
	})
}

func TestPeerThatFellBehindTakesOverFromOneThatDies(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra, lon := connect(t, n, "fra"), connect(t, n, "lon")
		fra.ackAll()
		for range 3 {
			writes := startWrites(n, maxRequests)
			synctest.Wait()
			requireReplies(t, writes, nil)
		}
		fra.Close()
		writes := startWrites(n, maxRequests)
		lon.ackAll()
		requireReplies(t, writes, nil)
	})
}

func TestPeerThatResumesIsNotKeptBusyWithOldWrites(t *testing.T) {
	withLeader(t, twoOthers, func(t *testing.T, n *node, _ *waitlist.FakeClock) {
		fra, lon := connect(t, n, "fra"), connect(t, n, "lon")
		fra.ackAll()
		for range 1000 {
			startWrite(n, "old")
			synctest.Wait()
		}
		time.Sleep(timeout / 2)
		fra.Close()
		old := 0
		go func() {
			for m := new(message); lon.in.Decode(m) == nil && json.NewEncoder(lon).Encode(m) == nil; {
				if string(m.Row.Value) == "old" {
					old++
				}
			}
		}()
		synctest.Wait()
		assert.NoError(t, <-startWrite(n, "new"))
		assert.Less(t, old, 100)
	})
}
