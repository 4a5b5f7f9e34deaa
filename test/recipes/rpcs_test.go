package recipes

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
)

func TestHedgedRead_SlowRPCsDoNotBlockTheSweeper(t *testing.T) {
	simulate(t, func(c *cluster) {
		get := func(ctx context.Context, peer string) (row, error) {
			if peer == "a" {
				return c.rpc(ctx, peer) // hangs
			}
			time.Sleep(30 * time.Millisecond)
			return map[string]row{"b": oldRow, "c": newRow}[peer], nil
		}
		var reads []*caller
		for range 20 {
			reads = append(reads, c.start(func(ctx context.Context) (row, error) { return hedgedRead(ctx, c.group, replicas, get) }))
		}
		time.Sleep(45 * time.Millisecond)
		for _, read := range reads {
			require.Equal(c, newRow, read.succeeds())
		}
	})
}

func TestGather_ReportsFailedShardsAndTimesOutOnSilentOnes(t *testing.T) {
	simulate(t, func(c *cluster) {
		silent, late := c.startWrite(func(ctx context.Context) error {
			_, _, err := gather(ctx, c.group, replicas, c.rpc)
			return err
		}), c.sent()
		time.Sleep(timeout / 2)

		var rows []row
		var failed []string
		partial, sent := c.startWrite(func(ctx context.Context) (err error) {
			rows, failed, err = gather(ctx, c.group, replicas, c.rpc)
			return err
		}), c.sent()
		time.Sleep(timeout / 2)
		silent.fails(waitlist.ErrTimeout)

		late.ack(oldRow)
		sent.to(1, 3).nack(errOutage)
		partial.waits()
		sent.to(2).ack(newRow)
		partial.succeeds()
		require.Equal(c, []row{newRow}, rows)
		require.ElementsMatch(c, []string{"a", "c"}, failed)
	})
}
