package kafka

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
