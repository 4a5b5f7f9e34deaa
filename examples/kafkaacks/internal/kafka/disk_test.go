//go:build linux

package kafka

import (
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// fill makes writes to a log fail with ENOSPC until restore is called.
func fill(t *testing.T, l *storage.Log) (restore func()) {
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	require.NoError(t, err)
	defer full.Close()
	log := int(l.File.Fd())
	disk, err := syscall.Dup(log)
	require.NoError(t, err)
	require.NoError(t, syscall.Dup3(int(full.Fd()), log, syscall.O_CLOEXEC))
	return func() {
		require.NoError(t, syscall.Dup3(disk, log, syscall.O_CLOEXEC))
		require.NoError(t, syscall.Close(disk))
	}
}

func TestFullDisk_OfTheLeaderIsReportedAndCostsNothing(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a"))
	restore := fill(t, w.leaderOf(name).log)
	require.ErrorIs(t, w.produce(name, acksAll, testTimeout, "b"), kerr.KafkaStorageError)
	require.ErrorIs(t, w.produce(name, acksLeader, testTimeout, "c"), kerr.KafkaStorageError)
	restore()
	require.NoError(t, w.produce(name, acksAll, testTimeout, "d"))
	require.EqualValues(t, 2, w.leaderOf(name).HighWatermark())
	require.NoError(t, VerifyReplicas(w.Cluster, name))
}

func TestFullDisk_OfAFollowerTakesItOutOfTheInSyncSet(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	restore := fill(t, w.LiveBrokers()[2].logOf(name))
	w.expireLagAt(name, 1, 1, 2)
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a"))
	require.Equal(t, []int32{1, 2}, w.inSync(name))
	restore()
	w.awaitInSync(name, 3)
	require.NoError(t, VerifyReplicas(w.Cluster, name))
}
