package recipes

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func failsInEveryOrder(t *testing.T, want error, responses ...error) {
	for _, name := range []string{"write", "writeWithHints", "writeWithResend", "writeOnce", "addOrJoin", "loggedWrite", "readWithRepair"} {
		simulate(t, func(c *cluster) {
			for _, order := range [][]waitlist.PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
				call, sent := quorumRecipes[name].start(c, "k"), c.sent()
				for _, peer := range order {
					sent.to(peer).respond(row{}, responses[peer-1])
				}
				call.fails(want)
			}
		})
	}
}

func TestOutageDoesNotHideADecisiveConflict(t *testing.T) {
	failsInEveryOrder(t, errConflict, errConflict, errConflict, errOutage)
}

func TestOneConflictDoesNotHideAnOutage(t *testing.T) {
	failsInEveryOrder(t, errOutage, nil, errConflict, errOutage)
}

func TestRead_OneReplicaWithoutTheKeyDoesNotHideIt(t *testing.T) {
	for _, name := range []string{"readWithRepair", "hedgedRead"} {
		simulate(t, func(c *cluster) {
			read, sent := quorumRecipes[name].start(c, "k"), c.sent()
			sent.to(1).ack(newRow)
			sent.to(2).nack(errOutage)
			sent.to(3).ack(row{})
			require.Equal(c, newRow, read.succeeds())
		})
	}
}

func TestHints_StalledStoreHoldsOnlyItsQueue(t *testing.T) {
	simulate(t, func(c *cluster) {
		hints := &hintQueue{pending: make(chan hint, 10)}
		for range 100 {
			put := c.startWrite(func(ctx context.Context) error { return writeWithHints(ctx, c.node, newRow, hints) })
			c.sent().to(1, 2).ack(row{})
			put.succeeds()
		}
		time.Sleep(time.Minute)
		require.Len(c, hints.pending, 10)
		require.EqualValues(c, 90, hints.dropped.Load())
		require.Zero(c, c.node.list.Stats().Running)
	})
}

func TestHints_OnlyForPeersThatMissedASuccessfulWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		acks, nacks, conflicts []waitlist.PeerID
		hints                  int
	}{
		"straggler":    {acks: []waitlist.PeerID{1, 2, 3}},
		"silent":       {acks: []waitlist.PeerID{1, 2}, hints: 1},
		"nack":         {acks: []waitlist.PeerID{1, 2}, nacks: []waitlist.PeerID{3}, hints: 1},
		"conflict":     {acks: []waitlist.PeerID{1, 2}, conflicts: []waitlist.PeerID{3}},
		"failed write": {acks: []waitlist.PeerID{1}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *cluster) {
				hints := &hintQueue{pending: make(chan hint, 3)}
				c.startWrite(func(ctx context.Context) error { return writeWithHints(ctx, c.node, newRow, hints) })
				sent := c.sent()
				sent.to(tc.acks...).ack(row{})
				sent.to(tc.nacks...).nack(errOutage)
				sent.to(tc.conflicts...).nack(errConflict)
				time.Sleep(time.Minute)
				require.Len(c, hints.pending, tc.hints)
				for range tc.hints {
					require.Equal(c, hint{3, newRow}, <-hints.pending)
				}
			})
		})
	}
}

func TestReadRepair_ReachesAStaleStraggler(t *testing.T) {
	simulate(t, func(c *cluster) {
		read, sent := quorumRecipes["readWithRepair"].start(c, "k"), c.sent()
		sent.to(1).ack(oldRow)
		sent.to(2).ack(newRow)
		require.Equal(c, newRow, read.succeeds())
		sent.to(3).ack(row{})
		repairs := c.sent()
		require.Len(c, repairs.to(1, 3), 2)
		require.Empty(c, repairs.to(2))
		require.Equal(c, newRow, repairs[0].row)
	})
}

func TestResend_BacksOffAndSkipsPeersThatResponded(t *testing.T) {
	simulate(t, func(c *cluster) {
		quorumRecipes["writeWithResend"].start(c, "k")
		c.sent().to(1).ack(row{})
		time.Sleep(time.Minute)
		resent := c.sent()
		require.Empty(c, resent.to(1))
		require.Len(c, resent.to(2), 2, "after 50 and 150 ms")
	})
}

func TestResend_SlowNetworkDoesNotBlockTheSweeper(t *testing.T) {
	simulate(t, func(c *cluster) {
		var seen sync.Map
		c.node.transmit = func(to waitlist.PeerID, m message) {
			time.Sleep(30 * time.Millisecond)
			if _, resent := seen.LoadOrStore([2]uint64{m.id, uint64(to)}, true); resent {
				receive(c.node, to, m, nil)
			}
		}
		var writes []*caller
		for range 20 {
			writes = append(writes, quorumRecipes["writeWithResend"].start(c, "k"))
		}
		time.Sleep(timeout / 2)
		for _, w := range writes {
			w.succeeds()
		}
	})
}

func TestCommit_AnnouncesOnlyALoggedDecision(t *testing.T) {
	simulate(t, func(c *cluster) {
		decide := func(lastVote, logErr error) []string {
			c.startWrite(func(ctx context.Context) error {
				return commit(ctx, c.node, newRow, func(uint64) error { return logErr })
			})
			prepares := c.sent()
			prepares.to(1, 2).ack(row{})
			prepares.to(3).respond(row{}, lastVote)
			return c.sent().ops()
		}
		require.Equal(c, slices.Repeat([]string{"commit"}, 3), decide(nil, nil))
		require.Equal(c, slices.Repeat([]string{"abort"}, 3), decide(errConflict, nil))
		require.Empty(c, decide(nil, errOutage))
	})
}

func TestReconnect_ResendsInOrderWhatThePeerOwes(t *testing.T) {
	simulate(t, func(c *cluster) {
		var writes []*caller
		for _, key := range []string{"a", "b", "c"} {
			writes = append(writes, quorumRecipes["write"].start(c, key))
		}
		sent := c.sent()
		sent.to(1).ack(row{})
		sent.to(2)[1:2].ack(row{}) // the others are lost with the connection
		reconnected(c.node, 2)
		resent := c.sent()
		require.Len(c, resent.to(2), 2)
		require.Equal(c, []string{"a", "c"}, []string{resent[0].row.key, resent[1].row.key})
		resent.ack(row{})
		for _, w := range writes {
			w.succeeds()
		}
	})
}
