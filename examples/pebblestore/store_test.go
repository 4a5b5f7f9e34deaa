package main

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
)

func TestStore_RowFromAClockThatWasAheadDoesNotOutliveALaterWrite(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.only("a", "b")
		plant(t, b.storage, "k", rowOf(uint64(time.Now().Add(time.Hour).UnixNano()), "from the future"))
		a.mustPut(t, "k", "later")
		assert.Equal(t, "later", b.mustGet(t, "k"))

		plant(t, b.storage, "k", rowOf(math.MaxUint64, "last"))
		assert.ErrorIs(t, a.put(t.Context(), []byte("k"), nil), errLastVersion)
		assert.ErrorIs(t, a.delete(t.Context(), []byte("k")), errLastVersion)
		assert.Equal(t, "last", a.mustGet(t, "k"))
	})
}

func TestStore_ReplicaThatMissedADeleteDoesNotBringTheValueBack(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		a, _ := c.only("a", "b")
		a.mustPut(t, "k", "v")
		a, _ = c.only("a", "c")
		require.NoError(t, a.delete(t.Context(), []byte("k")))
		b, _ := c.only("b", "c")
		assert.Equal(t, absent, b.mustGet(t, "k"))
		b.mustPut(t, "k", "")
		assert.Equal(t, "", b.mustGet(t, "k"))
	})
}

func TestStore_RowsOfEqualVersionConvergeOnOne(t *testing.T) {
	for want, rows := range map[string][2]*kvpb.Row{
		"y":    {rowOf(7, "x"), rowOf(7, "y")},
		absent: {rowOf(7, ""), {Version: 7, Deleted: true}},
	} {
		runCluster(t, func(t *testing.T, c *cluster) {
			a, b := c.only("a", "b")
			plant(t, a.storage, "k", rows[0])
			plant(t, b.storage, "k", rows[1])
			assert.Equal(t, want, a.mustGet(t, "k"))
			a, _ = c.only("a", "c")
			assert.Equal(t, want, a.mustGet(t, "k"), "without the replica that had the winner")
		})
	}
}

func TestStore_ReadDoesNotReturnARowThatALossOfPowerTakesBack(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.only("a", "b")
		a.syncTime.Store(int64(100 * time.Millisecond))
		b.syncTime.Store(int64(100 * time.Millisecond))
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() { a.mustPut(t, "k", "v") })
		synctest.Wait() // both replicas show the row
		require.Empty(t, syncedRows(t, c.disks["a"], "a"))

		require.Equal(t, "v", b.mustGet(t, "k"))
		assert.Contains(t, syncedRows(t, c.disks["a"], "a"), "k")
		assert.Contains(t, syncedRows(t, c.disks["b"], "b"), "k")
	})
}

func TestStore_ReadOfADurableRowWaitsForNoSync(t *testing.T) {
	runCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.only("a", "b")
		a.mustPut(t, "k", "v")
		b.syncTime.Store(int64(time.Second))
		var writeBack sync.WaitGroup // of another reader
		defer writeBack.Wait()
		writeBack.Go(func() { plant(t, b.storage, "k", rowOf(1, "v")) })
		synctest.Wait()

		start := time.Now()
		assert.Equal(t, "v", a.mustGet(t, "k"))
		assert.Zero(t, time.Since(start))
	})
}
