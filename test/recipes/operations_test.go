package recipes

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestLease_ExpiredHolderCannotTouchTheNextLease(t *testing.T) {
	simulate(t, func(c *cluster) {
		const ttl = 10 * time.Second
		leases, requeue := c.node.list, func() { c.deliver(packet{}) }
		first, err := grant(c.node, ttl, requeue)
		require.NoError(c, err)
		for range 3 {
			time.Sleep(8 * time.Second)
			require.True(c, leases.Extend(first, ttl))
		}
		time.Sleep(ttl)
		require.Len(c, c.sent(), 1)

		second, err := grant(c.node, ttl, requeue)
		require.NoError(c, err)
		require.False(c, leases.Extend(first, ttl))
		require.False(c, leases.Complete(first, nil))
		require.True(c, leases.Complete(second, nil))
		require.Empty(c, c.sent())
	})
}

func TestLoggedWrite_NamesTheSilentPeers(t *testing.T) {
	simulate(t, func(c *cluster) {
		var log strings.Builder
		put := c.startWrite(func(ctx context.Context) error {
			return loggedWrite(ctx, c.node, newRow, slog.New(slog.NewTextHandler(&log, nil)))
		})
		c.sent().to(1).ack(row{})
		expire()
		put.fails(waitlist.ErrTimeout)
		require.Regexp(c, `^.*"write is slow".*missing="\[2 3\]"\n.*"write failed".*end="timed out".*missing="\[2 3\]"\n$`, log.String())
	})
}

func TestShutdown_ClosesAllListsAtOnceAndAbortsWhatRemains(t *testing.T) {
	simulate(t, func(c *cluster) {
		put := quorumRecipes["write"]
		drained, sent := put.start(c, "k"), c.sent()
		stuck := put.start(c, "other")
		stop := c.startWrite(func(ctx context.Context) error { return shutdown(ctx, c.node.list, c.group.List()) })
		quorumRecipes["hedgedRead"].start(c, "k").fails(waitlist.ErrClosed)
		sent.ack(row{})
		drained.succeeds()
		stop.waits()
		stop.leaves()
		stuck.fails(waitlist.ErrClosed)
	})
}

func TestTickedList_APausedProcessTimesNothingOut(t *testing.T) {
	simulate(t, func(c *cluster) {
		list, tick := newTickedList(3)
		var ends []waitlist.End
		require.NoError(c, list.Add(1, c.node.quorum, func(out waitlist.Outcome[uint64]) { ends = append(ends, out.End) }))
		tick()
		time.Sleep(time.Hour)
		tick()
		require.Empty(c, ends)
		tick()
		require.Equal(c, []waitlist.End{waitlist.EndTimedOut}, ends)
	})
}
