package kafka

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/batchtest"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

const testLag = time.Second

// loneLeader is the leader of one partition, in virtual time and without a network. The test plays
// the followers and the producers.
type loneLeader struct {
	*leader
	t       *testing.T
	broker  *Broker
	changes []ISRChange
	batches int64 // each has an idempotent producer of its own
}

// withLoneLeader runs a test on an empty partition whose min ISR is 2.
func withLoneLeader(t *testing.T, replicas, isr []int32, test func(l *loneLeader)) {
	synctest.Test(t, func(t *testing.T) {
		l := &loneLeader{t: t}
		l.broker = &Broker{
			ID: 1, dir: t.TempDir(), replicas: make(map[storage.TopicPartition]replica),
			cluster: &Cluster{
				lagMax:      testLag,
				onISRChange: func(c ISRChange) { l.changes = append(l.changes, c) },
				topics:      map[string][]Assignment{"orders": {{replicas, isr, 2}}},
			},
		}
		defer l.broker.drop("orders")
		l.restart(0)
		for _, id := range isr[1:] {
			l.fetch(id, 0)
		}
		test(l)
	})
}

// restart starts the leader on its log, with the given high watermark in its checkpoint.
func (l *loneLeader) restart(checkpoint int64) {
	name := storage.TopicPartition{Topic: "orders"}
	l.broker.drop(name.Topic)
	l.broker.checkpoint = map[storage.TopicPartition]int64{name: checkpoint}
	require.NoError(l.t, l.broker.host(name, l.broker.cluster.Metadata(name.Topic)[0], 0))
	l.leader = l.broker.leaderOf(name)
}

func (l *loneLeader) inSync() []int32 { return l.cluster.inSync(l.name) }

// joiners returns the members of the list's quorum that are not in the published ISR.
func (l *loneLeader) joiners() (ids []int32) {
	for _, peer := range l.Committed.Quorum().Members() {
		if !slices.Contains(l.inSync(), int32(peer)) {
			ids = append(ids, int32(peer))
		}
	}
	return ids
}

func (l *loneLeader) fetch(id int32, offset int64) {
	require.NoError(l.t, l.recordFetch(id, offset, time.Now()))
}

// send sends a batch of one record. Sending the same batch again is a retry.
func (l *loneLeader) send(batch int64, acks int16, done func(offset int64, err error)) {
	l.append(batchtest.FirstOf(batch, "a"), acks, time.Minute, new(waitlist.Session), done)
}

var errParked = errors.New("the request is parked")

// produce sends a new record. Its result is errParked until the request ends.
func (l *loneLeader) produce(acks int16) *error {
	result := errParked
	l.batches++
	l.send(l.batches, acks, func(_ int64, err error) { result = err })
	return &result
}

// makeJoiner lets a follower keep up with the log, while the high watermark gets ahead of it. It
// returns the offset of that follower's fetch.
func (l *loneLeader) makeJoiner(id int32) int64 {
	commitOne := func() {
		l.produce(acksLeader)
		for _, member := range l.inSync()[1:] {
			l.fetch(member, l.log.End())
		}
	}
	commitOne()
	l.fetch(id, 0)
	offset := l.log.End()
	commitOne()
	l.fetch(id, offset)
	require.Equal(l.t, []int32{id}, l.joiners())
	return offset
}

// runLoad produces a record every millisecond for five seconds, while followers fetch at their own
// intervals. It returns when the ISR became full, or 0, and the longest pause of commits.
func (l *loneLeader) runLoad(acks int16, intervals map[int32]time.Duration) (full, pause time.Duration) {
	var lastCommit time.Duration
	received := make(map[int32]int64)
	for now := time.Millisecond; now <= 5*time.Second; now += time.Millisecond {
		time.Sleep(time.Millisecond)
		mark := l.HighWatermark()
		l.produce(acks)
		for _, id := range led1[1:] {
			if now%intervals[id] == 0 {
				l.fetch(id, received[id])
				received[id] = l.log.End()
			}
		}
		if now%(testLag/10) == 0 {
			l.removeLagging(time.Now())
		}
		pause = max(pause, now-lastCommit)
		if l.HighWatermark() > mark {
			lastCommit = now
		}
		if full == 0 && len(l.inSync()) == len(led1) {
			full = now
		}
	}
	return full, pause
}

func TestISR_DistantFollowerReturnsUnderSteadyLoad(t *testing.T) {
	for _, trip := range []time.Duration{10 * time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond} {
		for _, c := range []struct {
			name  string
			isr   []int32
			acks  int16
			other time.Duration // the round trip of broker 2
		}{
			{"one is out", []int32{1, 2}, acksAll, time.Millisecond},
			{"both are out", []int32{1}, acksLeader, trip},
		} {
			t.Run(fmt.Sprint(c.name, " at ", trip), func(t *testing.T) {
				withLoneLeader(t, led1, c.isr, func(l *loneLeader) {
					full, pause := l.runLoad(c.acks, map[int32]time.Duration{2: c.other, 3: trip})
					require.Equal(l.t, led1, l.inSync())
					require.LessOrEqual(l.t, full, 3*trip, "three fetches must be enough")
					require.LessOrEqual(l.t, pause, 2*trip)
					require.Len(l.t, l.changes, len(led1)-len(c.isr), "no follower may leave again")
				})
			})
		}
	}
}

func TestISR_SlowFollowerDoesNotPauseCommits(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		_, pause := l.runLoad(acksAll, map[int32]time.Duration{2: time.Millisecond, 3: testLag * 6 / 10})
		require.LessOrEqual(l.t, pause, 2*time.Millisecond)
		require.Empty(l.t, l.changes)
	})
}

func TestISR_FollowerWithAllCommittedRecordsEntersWithItsFirstFetch(t *testing.T) {
	withLoneLeader(t, led1, []int32{1}, func(l *loneLeader) {
		l.produce(acksLeader)
		l.restart(1)
		l.fetch(3, 1)
		require.Equal(l.t, []int32{1, 3}, l.inSync())
	})
}

func TestISR_JoinerEntersOnlyWithAllCommittedRecords(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		offset := l.makeJoiner(3)
		require.Less(l.t, offset, l.HighWatermark())
		require.Equal(l.t, []int32{1, 2}, l.inSync())
		l.fetch(3, l.HighWatermark())
		require.Equal(l.t, led1, l.inSync())
	})
}

// While the leader is alone in the ISR, an append raises the high watermark without taking isrMu.
// That can happen in the middle of a follower's fetch.
func TestISR_ConcurrentAppendsAdmitNoFollowerThatLacksCommittedRecords(t *testing.T) {
	steps := quick.FullOrShort(300_000, 60_000)
	// On one thread, the goroutines would take turns only between their steps.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	withLoneLeader(t, []int32{1, 2}, []int32{1, 2}, func(l *loneLeader) {
		fetch := func() {
			end := l.log.End()
			assert.NoError(l.t, l.recordFetch(2, end, time.Now()))
			mark := l.HighWatermark() // before the ISR, since an eviction lets the mark rise
			if slices.Contains(l.inSync(), 2) {
				assert.GreaterOrEqual(l.t, end, mark, "broker 2 is in sync, and lacks committed records")
			}
		}
		produce := func() { l.produce(acksLeader) }
		evict := func() { l.removeLagging(time.Now().Add(2 * testLag)) }

		var running sync.WaitGroup
		for _, step := range []func(){fetch, produce, evict} {
			running.Go(func() {
				for i := 0; i < steps && !l.t.Failed(); i++ {
					step()
					runtime.Gosched() // or one goroutine could finish before another starts
				}
			})
		}
		running.Wait()
	})
}

func TestISR_ClusterLearnsOfARemovalBeforeAProducerIsAcknowledged(t *testing.T) {
	for name, remove := range map[string]func(l *loneLeader){
		"it lags":             func(l *loneLeader) { l.removeLagging(time.Now().Add(2 * testLag)) },
		"it has lost records": func(l *loneLeader) { l.fetch(3, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			withLoneLeader(t, led1, led1, func(l *loneLeader) {
				l.produce(acksAll)
				l.fetch(3, 1)
				var isrAtReply []int32
				l.send(2, acksAll, func(_ int64, err error) {
					assert.NoError(l.t, err)
					isrAtReply = l.inSync()
				})
				l.fetch(2, 2)
				remove(l)
				require.Equal(l.t, []int32{1, 2}, isrAtReply, "broker 3 lacks the acknowledged record")
			})
		})
	}
}

// The leader acknowledged nine records, and restarts from a checkpoint of four.
func TestISR_FollowerAtAStaleCheckpointDoesNotEnter(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		for range 9 {
			l.produce(acksAll)
		}
		l.fetch(2, 9)
		l.restart(4)
		for offset := int64(4); offset < 9; offset++ {
			l.fetch(3, offset)
			require.Equal(l.t, []int32{1, 2}, l.inSync(), "at offset %d", offset)
		}
		l.fetch(3, 9)
		require.Equal(l.t, led1, l.inSync())
	})
}

func TestISR_RestartedLeaderDoesNotWaitForAFollowerThatIsBehind(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		l.produce(acksAll)
		l.fetch(2, 1)
		l.restart(1)
		l.fetch(2, 1)
		l.fetch(3, 0)
		result := l.produce(acksAll)
		l.fetch(2, 2)
		require.NoError(l.t, *result)
	})
}

func TestISR_MemberThatLostRecordsJoinsWithoutItsOldAcks(t *testing.T) {
	withLoneLeader(t, led1, led1, func(l *loneLeader) {
		l.produce(acksAll)
		l.fetch(2, 1)
		second := l.produce(acksAll)
		l.fetch(3, 2)
		l.fetch(3, 1) // it has lost the second record, which has not committed
		require.Equal(l.t, []int32{1, 2}, l.inSync())
		l.fetch(3, 1)
		require.Equal(l.t, led1, l.inSync())
		l.fetch(2, 2)
		require.ErrorIs(l.t, *second, errParked, "broker 3 is in sync, and lacks the record")
	})
}

// Broker 2 leaves the ISR while a request waits for the joiner.
func TestISR_JoinerCountsTowardTheMinISROnlyOnceItHasEntered(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		l.makeJoiner(3)
		result := l.produce(acksAll)
		l.fetch(2, 0)
		require.Equal(l.t, []int32{1}, l.inSync())
		require.ErrorIs(l.t, *l.produce(acksAll), kerr.NotEnoughReplicas)

		// This retry of a committed batch passed the check in append before broker 2 left.
		var retried error
		l.DelayProduce(0, time.Minute, new(waitlist.Session), l.hasMinISR, func(err error) { retried = err })
		require.ErrorIs(l.t, retried, kerr.NotEnoughReplicasAfterAppend)

		l.fetch(3, l.log.End())
		require.NoError(l.t, *result, "the ISR must be published before the joiner's ack")
	})
}

func TestISR_HighWatermarkRisesBelowTheMinISR(t *testing.T) {
	withLoneLeader(t, led1, led1, func(l *loneLeader) {
		time.Sleep(time.Hour)
		l.removeLagging(time.Now())
		require.Equal(l.t, led1, l.inSync(), "dead followers stay while the partition is idle")
		result := l.produce(acksAll)
		l.removeLagging(time.Now())
		require.ErrorIs(l.t, *result, kerr.NotEnoughReplicasAfterAppend)
		require.EqualValues(l.t, 1, l.HighWatermark())
	})
}

func TestISRChange_IsNotReportedForAJoinerThatLeavesAndReleasesNothing(t *testing.T) {
	withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
		l.fetch(3, l.makeJoiner(3))
		require.Empty(l.t, l.joiners())
		require.Empty(l.t, l.changes)
	})
}

func TestISRChange_CountsWhatAJoinerReleases(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(l *loneLeader, offset int64)
		isr  []int32
	}{
		{"it enters", func(l *loneLeader, _ int64) { l.fetch(3, l.log.End()) }, led1},
		{"it falls behind", func(l *loneLeader, offset int64) { l.fetch(3, offset) }, []int32{1, 2}},
		{"it falls silent", func(l *loneLeader, _ int64) {
			time.Sleep(testLag + 1)
			l.removeLagging(time.Now())
		}, []int32{1, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLoneLeader(t, led1, []int32{1, 2}, func(l *loneLeader) {
				offset := l.makeJoiner(3)
				first, second := l.produce(acksAll), l.produce(acksAll)
				l.fetch(2, l.log.End())
				require.ErrorIs(l.t, *first, errParked, "commits must wait for the joiner")
				c.then(l, offset)
				require.NoError(l.t, errors.Join(*first, *second))
				require.Empty(l.t, l.joiners())
				require.Equal(l.t, []ISRChange{{l.name, []int32{1, 2}, c.isr, l.log.End(), 2}}, l.changes)
			})
		})
	}
}
