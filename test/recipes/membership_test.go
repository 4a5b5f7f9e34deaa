package recipes

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func hungProbe(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func isDown(l *waitlist.WaitingList[uint64], peer waitlist.PeerID) bool {
	defer l.Complete(0, nil)
	return errors.Is(l.Add(0, waitlist.All(peer), func(waitlist.Outcome[uint64]) {}), waitlist.ErrUnreachable)
}

func TestMonitor_SingleProbesDoNotFlap(t *testing.T) {
	simulate(t, func(c *cluster) {
		const probes, states = "+--+--+---+-++---++", "uuuuuuuuudddduuuddu"
		next := 0
		go monitor(c.Context(), waitlist.PeerID(1), func(context.Context) error {
			if next++; next <= len(probes) && probes[next-1] == '-' {
				return errOutage
			}
			return nil
		}, c.node.list, c.node.once)
		time.Sleep(time.Second / 2)
		for i, state := range states {
			require.Equal(c, state == 'd', isDown(c.node.list, 1), "after %s", probes[:i+1])
			require.Equal(c, state == 'd', isDown(c.node.once, 1), "after %s", probes[:i+1])
			time.Sleep(time.Second)
		}
	})
}

func TestMonitor_HungPeerIsAnOutageNotTheClientsTimeout(t *testing.T) {
	simulate(t, func(c *cluster) {
		go monitor(c.Context(), waitlist.PeerID(1), hungProbe, c.node.list)
		time.Sleep(3*time.Second - timeout/2)
		txn := quorumRecipes["commit"].start(c, "k")
		txn.waits()
		time.Sleep(timeout / 2)
		require.True(c, txn.returned())
		require.ErrorContains(c, txn.err, "probe failed")
		require.NotErrorIs(c, txn.err, context.DeadlineExceeded)
	})
}

func TestMonitor_StoppingIsNotAFailedProbe(t *testing.T) {
	simulate(t, func(c *cluster) {
		ctx, cancel := context.WithTimeout(c.Context(), 2500*time.Millisecond)
		defer cancel()
		monitor(ctx, waitlist.PeerID(1), hungProbe, c.node.list)
		require.False(c, isDown(c.node.list, 1))
	})
}

func TestMonitor_GroupCallsARecoveredPeerAgain(t *testing.T) {
	simulate(t, func(c *cluster) {
		recovery := time.Now().Add(5 * time.Second)
		go monitor(c.Context(), "a", func(context.Context) error {
			if time.Now().Before(recovery) {
				return errOutage
			}
			return nil
		}, c.group)
		for _, rpcs := range []int{0, 1} {
			time.Sleep(4 * time.Second)
			quorumRecipes["hedgedRead"].start(c, "k")
			require.Len(c, c.sent().to(1), rpcs)
		}
	})
}
