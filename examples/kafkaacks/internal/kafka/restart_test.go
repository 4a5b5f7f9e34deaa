package kafka

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/workload"
)

func (w *testEnv) awaitCheckpoint(broker string, name storage.TopicPartition, mark int64) {
	w.t.Helper()
	w.eventually(func() bool {
		marks, err := storage.ReadCheckpoint(filepath.Join(w.dir, broker))
		return err == nil && marks[name] == mark
	}, "no checkpoint of %s at %d", name, mark)
}

// Any broker dies at any moment, leaders included, and all connections with it.
func TestNothingAcknowledgedIsLostWhoeverDies(t *testing.T) {
	const rounds, batch = 30, 100
	w := newTestEnv(t, 50*time.Millisecond)
	w.topic("orders", 2, led1, led2, []int32{3, 1, 2})
	l, err := workload.New(w.Seeds(), "orders", numBrokers)
	require.NoError(t, err)
	defer l.Stop()
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	l.Group.Go(func() { l.Consume(ctx) })
	seed := uint64(time.Now().UnixNano())
	t.Log("seed", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for range rounds {
		victim := rnd.Int32N(numBrokers) + 1
		enough := l.Acknowledged() + rnd.IntN(numBrokers*batch)
		for p := range int32(numBrokers) {
			l.Produce(ctx, p, batch)
		}
		w.eventually(func() bool { return l.Acknowledged() >= enough }, "nothing is acknowledged")
		w.Kill(victim)
		l.Produce(ctx, victim-1, batch)
		l.Produce(ctx, victim%numBrokers, batch)
		require.NoError(t, w.Start(victim))
	}
	require.NoError(t, l.Finish(ctx))
	require.Equal(t, rounds*(numBrokers+2)*batch, l.Acknowledged())
	for p := range int32(numBrokers) {
		require.NoError(t, VerifyReplicas(w.Cluster, storage.TopicPartition{Topic: "orders", Index: p}))
	}
}

// Without its checkpoint the leader would wait for the follower before it shows consumers again
// what they have seen.
func TestHighWatermarkSurvivesTheLeadersRestartWhileAFollowerIsAway(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a", "b"))
	w.Kill(3)
	require.NoError(t, w.produce(name, acksLeader, testTimeout, "not committed"))
	w.awaitCheckpoint("broker-1", name, 2)
	for range 2 { // the second time nothing has been written in between
		w.Kill(1)
		require.NoError(t, w.Start(1))
		require.EqualValues(t, 2, w.leaderOf(name).HighWatermark())
	}
	require.NoError(t, w.Start(3))
	w.eventually(func() bool { return w.leaderOf(name).HighWatermark() == 3 }, "the rest should be committed now")
}

func TestListOffsets_LatestOffsetDoesNotFallAfterAStaleCheckpoint(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a", "b"))
	w.Kill(3)
	w.Kill(1)
	require.NoError(t, storage.WriteCheckpoint(filepath.Join(w.dir, "broker-1"), nil))
	require.NoError(t, w.Start(1))
	conn := w.dial(1)
	for version := int16(1); version < 5; version++ {
		require.Equal(t, kerr.LeaderNotAvailable.Code, conn.listOffset(version, name, latestOffset).ErrorCode, "version %d", version)
	}
	require.Equal(t, kerr.OffsetNotAvailable.Code, conn.listOffset(5, name, latestOffset).ErrorCode)
	require.Zero(t, conn.listOffset(5, name, earliestOffset).ErrorCode)

	require.NoError(t, w.Start(3))
	w.eventually(func() bool { return w.leaderOf(name).HighWatermark() == 2 }, "the records should commit again")
	require.EqualValues(t, 2, w.dial(1).listOffset(5, name, latestOffset).Offset)
}

// What is committed is more than the leader has, and it would write something else there.
func TestLeaderWhoseLogEndsBelowTheCheckpointDoesNotStart(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	for _, value := range []string{"a", "b", "c"} {
		require.NoError(t, w.produce(name, acksAll, testTimeout, value))
	}
	w.awaitCheckpoint("broker-1", name, 3)
	w.Kill(1)
	path := filepath.Join(w.dir, "broker-1", "orders-0.log")
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	text[len(text)/2] ^= 1
	require.NoError(t, os.WriteFile(path, text, 0o644))
	require.ErrorContains(t, w.Start(1), "orders/0")
	require.ErrorContains(t, w.Start(1), "orders/0", "the first attempt has made it forget")
}

// A leader that has just returned does not know yet what its followers hold.
func TestFollowerThatLostItsDiskWhileTheLeaderWasAwayLeavesTheInSyncSet(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a"))
	w.awaitCheckpoint("broker-1", name, 1)
	w.Kill(1)
	w.Kill(3)
	require.NoError(t, os.Remove(filepath.Join(w.dir, "broker-3", "orders-0.log")))
	require.NoError(t, w.Start(1))
	require.NoError(t, w.Start(3))
	w.eventually(func() bool {
		left, back := w.moves(3)
		return left == 1 && back == 1
	}, "it should leave and return")
	require.NoError(t, VerifyReplicas(w.Cluster, name))
}

// restartCluster stops all brokers, and starts them on their files with an empty metadata table.
func (w *testEnv) restartCluster() {
	w.t.Helper()
	w.Close()
	c, err := NewCluster(w.dir, w.lagMax, math.MaxInt, w.onISRChange, w.logf)
	require.NoError(w.t, err)
	w.Cluster = c
}

func (w *testEnv) logFile(broker int) string {
	return filepath.Join(w.dir, fmt.Sprint("broker-", broker), "orders-0.log")
}

func (w *testEnv) wipe(broker int) {
	w.t.Helper()
	w.Kill(int32(broker))
	require.NoError(w.t, os.RemoveAll(filepath.Dir(w.logFile(broker))))
}

func TestNewProducerIsNotTakenForOneFromBeforeTheClustersRestart(t *testing.T) {
	w := newTestEnv(t, never)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	for life := range 3 {
		w.topic("orders", 2, led1)
		c := w.client()
		require.NoError(t, c.ProduceSync(w.ctx, &kgo.Record{Topic: "orders", Value: []byte{byte(life)}}).FirstErr())
		c.Close()
		require.EqualValues(t, life+1, w.leaderOf(name).log.End(), "the record was dropped as a duplicate")
		w.restartCluster()
	}
}

func TestLeaderThatLostItsDiskDoesNotStart(t *testing.T) {
	for _, down := range [][]int32{nil, {2}, {2, 3}} {
		t.Run(fmt.Sprint("down=", down), func(t *testing.T) {
			w := newTestEnv(t, never)
			w.topic("orders", 1, led1)
			name := storage.TopicPartition{Topic: "orders", Index: 0}
			require.NoError(t, w.produce(name, acksAll, testTimeout, "a", "b"))
			for _, id := range down {
				w.Kill(id)
			}
			w.wipe(1)
			for range 2 {
				require.ErrorContains(t, w.Start(1), "orders/0")
			}

			require.NoError(t, os.WriteFile(w.logFile(1), fixture.Read(t, w.logFile(2)), 0o644))
			for _, id := range append([]int32{1}, down...) {
				require.NoError(t, w.Start(id))
			}
			require.NoError(t, w.produce(name, acksAll, testTimeout, "c"))
			require.EqualValues(t, 3, w.leaderOf(name).HighWatermark())
			require.NoError(t, VerifyReplicas(w.Cluster, name))
		})
	}
}

func TestLeaderThatLostItsDiskDoesNotLeadAfterTheClustersRestart(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "a", "b"))
	w.wipe(1)
	w.restartCluster()
	require.ErrorContains(t, w.Create("orders", 1, [][]int32{led1}), "orders/0")
	for _, b := range w.LiveBrokers() {
		require.Nil(t, b.logOf(name), "broker %d", b.ID)
	}

	require.NoError(t, os.WriteFile(w.logFile(1), fixture.Read(t, w.logFile(2)), 0o644))
	w.topic("orders", 1, led1)
	require.NoError(t, w.produce(name, acksAll, testTimeout, "c"))
	require.NoError(t, VerifyReplicas(w.Cluster, name))
}

// The follower has been down since the cluster's restart, so nobody knows what it holds.
func TestFetchOfAFollowerWithRecordsThatTheLeaderLostIsNoAck(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 2, []int32{1, 2})
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	require.NoError(t, w.produce(name, acksAll, testTimeout, "old"))
	w.wipe(1)
	w.restartCluster()
	w.Kill(2)
	w.topic("orders", 2, []int32{1, 2})
	require.NoError(t, w.produce(name, acksLeader, testTimeout, "new"))

	conn, req := w.dial(1), fetchRequest(name, 1, 0, 0)
	req.ReplicaID = 2
	for range 2 {
		conn.send(req)
		require.Equal(t, kerr.OffsetOutOfRange.Code, fetched(conn.receive(req, conn.next)).ErrorCode)
		require.Zero(t, w.leaderOf(name).HighWatermark())
	}
}
