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

func TestWrite_OutageDoesNotHideAConflictInAnyOrder(t *testing.T) {
	for _, name := range []string{"write", "writeWithHints", "writeWithResend", "writeOnce", "loggedWrite"} {
		simulate(t, func(c *cluster) {
			errs := map[waitlist.PeerID]error{1: errConflict, 2: errConflict, 3: errOutage}
			for _, order := range [][]waitlist.PeerID{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
				call, sent := quorumRecipes[name].start(c, "k"), c.sent()
				for _, peer := range order {
					sent.to(peer).nack(errs[peer])
				}
				call.fails(errConflict)
			}
		})
	}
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
				c.startWrite(func(ctx context.Context) error {
					return writeWithHints(ctx, c.node, newRow, func(peer waitlist.PeerID, _ row) { c.deliver(packet{to: peer}) })
				})
				sent := c.sent()
				sent.to(tc.acks...).ack(row{})
				sent.to(tc.nacks...).nack(errOutage)
				sent.to(tc.conflicts...).nack(errConflict)
				time.Sleep(time.Minute)
				hints := c.sent()
				require.Len(c, hints.to(3), tc.hints)
				require.Empty(c, hints.to(1, 2))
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
