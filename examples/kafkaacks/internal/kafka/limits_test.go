package kafka

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/batchtest"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

func (w *testEnv) requireLogged(text string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Contains(w.t, strings.Join(w.logged, "\n"), text)
}

// A parked request that kept its records would let one connection hold 64 requests of 100 MiB.
func TestProduce_ParkedRequestDoesNotKeepItsRecords(t *testing.T) {
	withLoneLeader(t, led1, led1, func(l *loneLeader) {
		req := produceRequest(l.name, acksAll, never, batchtest.New("a"))
		records := weak.Make(&req.Topics[0].Partitions[0].Records[0])
		c := &conn{broker: l.broker}
		require.NoError(l.t, c.produce(req, &reply{ready: make(chan struct{})}))
		runtime.GC()
		require.Equal(l.t, 1, l.Committed.Len())
		require.Nil(l.t, records.Value())
	})
}

// The backlog is also more than a follower gets in one fetch.
func TestProduce_BacklogOfManyTopicsFitsInOneRequest(t *testing.T) {
	w := newTestEnv(t, never)
	batch := batchtest.New(string(make([]byte, 900_000)))
	req := &kmsg.ProduceRequest{Acks: acksAll, TimeoutMillis: int32(never.Milliseconds())}
	for i := range 20 {
		at := storage.TopicPartition{Topic: fmt.Sprint("topic-", i)}
		w.topic(at.Topic, 2, led1)
		req.Topics = append(req.Topics, produceRequest(at, acksAll, never, batch).Topics...)
	}
	resp, err := req.RequestWith(w.ctx, w.client().Broker(1))
	require.NoError(t, err)
	require.Len(t, resp.Topics, len(req.Topics))
	for _, topic := range resp.Topics {
		require.NoError(t, kerr.ErrorForCode(topic.Partitions[0].ErrorCode))
	}
}

func TestCluster_ServesRequestsThatListEveryTopic(t *testing.T) {
	w := newTestEnv(t, never)
	w.maxStructure.Store(200) // in place of BaseStructure, which would take thousands of files to fill
	var topics []string
	var records []*kgo.Record
	for i := range 30 {
		topics = append(topics, fmt.Sprintf("%0200d", i))
		records = append(records, &kgo.Record{Topic: topics[i]})
	}
	client := w.client(kgo.AllowAutoTopicCreation())
	require.NoError(t, client.ProduceSync(w.ctx, records...).FirstErr())
	consumer := w.client(kgo.ConsumeTopics(topics...))
	for consumed := 0; consumed < len(records); {
		fetches := consumer.PollFetches(w.ctx)
		require.NoError(t, fetches.Err())
		consumed += fetches.NumRecords()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Empty(t, w.logged, "no request may exceed a limit, even if its retry succeeds")
}

func TestCreate_RejectsOnlyNewTopicsBeyondTheLimitOnLogs(t *testing.T) {
	w := newTestEnv(t, never)
	limitLogs := func(n int) {
		w.Cluster.mu.Lock()
		defer w.Cluster.mu.Unlock()
		w.logsLeft = n
	}
	produce := func(topic string) error {
		client := w.client(kgo.AllowAutoTopicCreation())
		defer client.Close()
		return client.ProduceSync(w.ctx, &kgo.Record{Topic: topic}).FirstErr()
	}
	limitLogs(numBrokers)
	require.NoError(t, produce("old"))
	require.ErrorIs(t, produce("new"), kerr.PolicyViolation)
	w.requireLogged("rejected 1 new topics")
	require.NoError(t, produce("old"))

	w.restartCluster()
	limitLogs(0)
	require.ErrorIs(t, produce("new"), kerr.PolicyViolation)
	require.NoError(t, produce("old"))
	require.EqualValues(t, 3, w.leaderOf(storage.TopicPartition{Topic: "old"}).log.End())
}

func TestBroker_LogsARequestOverALimit(t *testing.T) {
	w := newTestEnv(t, never)
	header := func(key kmsg.Key, size uint32) []byte {
		return append(binary.BigEndian.AppendUint32(nil, size), 0, byte(key), 0, 4, 0, 0, 0, 1)
	}
	emptyTopics := &kmsg.ProduceRequest{Version: 8, Topics: make([]kmsg.ProduceRequestTopic, 50_000)}
	for cause, frame := range map[string][]byte{
		"Produce has 104857601 bytes, and the limit is 104857600": header(kmsg.Produce, 100<<20+1),
		"Metadata has 17039361 bytes, and the limit is 17039360":  header(kmsg.Metadata, 16<<20+256<<10+1),
		"Fetch has 262145 bytes, and the limit is 262144":         header(kmsg.Fetch, 256<<10+1),
		"the structure of Produce has 300022 bytes":               kmsg.NewRequestFormatter().AppendRequest(nil, emptyTopics, 1),
	} {
		conn := w.dial(1)
		_, err := conn.Write(frame)
		require.NoError(t, err)
		_, err = conn.Read(make([]byte, 1))
		require.Error(t, err)
		w.requireLogged(cause)
	}
}

// Otherwise each repetition would cost as much memory as all of the topic's partitions.
func TestMetadata_ListsARepeatedTopicOnce(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	orders := kmsg.MetadataRequestTopic{Topic: new("orders")}
	req := &kmsg.MetadataRequest{Version: 4, Topics: []kmsg.MetadataRequestTopic{orders, {Topic: new("other")}, orders}}
	conn := w.dial(1)
	conn.send(req)
	require.Len(t, conn.receive(req, 1).(*kmsg.MetadataResponse).Topics, 2)
}
