package kafka

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/batchtest"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// never is a lag that no test reaches: the in-sync set does not shrink.
const never = time.Hour

// testTimeout bounds operations that should be immediate.
const testTimeout = 10 * time.Second

type testEnv struct {
	*Cluster
	t   *testing.T
	ctx context.Context

	mu      sync.Mutex
	changes []ISRChange
	logged  []string
}

// newTestEnv starts three brokers. In the end it stops them and looks whether anything is
// still parked.
func newTestEnv(t *testing.T, lagMax time.Duration) *testEnv {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	w := &testEnv{t: t, ctx: ctx}
	var err error
	w.Cluster, err = NewCluster(t.TempDir(), lagMax, math.MaxInt, func(c ISRChange) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.changes = append(w.changes, c)
	}, func(format string, args ...any) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.logged = append(w.logged, fmt.Sprintf(format, args...))
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		// The clients are gone. Followers' fetches are all that may wait.
		for _, b := range w.LiveBrokers() {
			for _, l := range b.leaders() {
				w.eventually(func() bool { return l.Committed.Len() == 0 }, "%s: requests are parked for clients that are gone", l.name)
			}
		}
		w.Close()
		for _, list := range w.Metrics.lists {
			st := list.Stats()
			require.Zero(t, st.Parked)
			require.Zero(t, st.Running)
			require.Equal(t, st.Added, st.Reached+st.TimedOut+st.SessionEnded+st.Closed)
		}
	})
	return w
}

func (w *testEnv) client(opts ...kgo.Opt) *kgo.Client {
	w.t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(w.Seeds()...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.AlwaysRetryEOF()}, opts...)...)
	require.NoError(w.t, err)
	w.t.Cleanup(c.Close)
	return c
}

// topic makes a topic of one partition for each list of replicas.
func (w *testEnv) topic(name string, minISR int, replicas ...[]int32) {
	w.t.Helper()
	require.NoError(w.t, w.Create(name, minISR, replicas))
}

// moves counts how often a broker has left the in-sync set of a partition and has come
// back.
func (w *testEnv) moves(broker int32) (left, back int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.changes {
		was, is := slices.Contains(c.Old, broker), slices.Contains(c.New, broker)
		if was && !is {
			left++
		} else if is && !was {
			back++
		}
	}
	return left, back
}

func (w *testEnv) eventually(what func() bool, format string, args ...any) {
	w.t.Helper()
	require.NoErrorf(w.t, retry.Until(context.Background(), testTimeout, "the condition holds", what), format, args...)
}

func (w *testEnv) awaitInSync(name storage.TopicPartition, n int) {
	w.t.Helper()
	w.eventually(func() bool { return len(w.Cluster.inSync(name)) == n }, "%s: %d should be in sync", name, n)
}

// expireLagAt acts as if the maximum lag had passed, as soon as the given brokers have the log up to end. A short real
// lag would also evict a healthy follower whenever the machine pauses.
func (w *testEnv) expireLagAt(name storage.TopicPartition, end int64, brokers ...int32) {
	l := w.leaderOf(name)
	behind := func(id int32) bool {
		match, ok := l.Committed.Match(waitlist.PeerID(id))
		return !ok || match < end-1
	}
	var expiring sync.WaitGroup
	w.t.Cleanup(expiring.Wait)
	expiring.Go(func() {
		if retry.Until(w.ctx, testTimeout, "they have the log", func() bool { return !slices.ContainsFunc(brokers, behind) }) == nil {
			l.removeLagging(time.Now().Add(2 * never))
		}
	})
}

// produce appends one batch, without the retries of a client.
func (w *testEnv) produce(at storage.TopicPartition, acks int16, timeout time.Duration, values ...string) error {
	w.t.Helper()
	return w.produceBatch(w.Metadata(at.Topic)[at.Index].leader(), at, acks, timeout, batchtest.New(values...))
}

func (w *testEnv) produceBatch(broker int32, at storage.TopicPartition, acks int16, timeout time.Duration, batch []byte) error {
	w.t.Helper()
	conn := w.dial(broker)
	defer conn.Close()
	req := produceRequest(at, acks, timeout, batch)
	conn.send(req)
	return kerr.ErrorForCode(conn.receive(req, 1).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
}

// produceRequest is in a version with the older header.
func produceRequest(at storage.TopicPartition, acks int16, timeout time.Duration, batch []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 8, acks, int32(timeout.Milliseconds())
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition, p.Records = at.Index, batch
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.Partitions = at.Topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// rawConn is a connection to a broker with nothing in between.
type rawConn struct {
	t *testing.T
	net.Conn
	next int32
}

func (w *testEnv) dial(broker int32) *rawConn {
	w.t.Helper()
	address, ok := w.addressOf(broker)
	require.True(w.t, ok)
	c, err := net.Dial("tcp", address)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { c.Close() })
	require.NoError(w.t, c.SetDeadline(time.Now().Add(testTimeout)))
	return &rawConn{t: w.t, Conn: c}
}

func (c *rawConn) send(req kmsg.Request) {
	c.t.Helper()
	c.next++
	_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, c.next))
	require.NoError(c.t, err)
}

// receive reads the response to a request whose version has the older header.
func (c *rawConn) receive(to kmsg.Request, correlation int32) kmsg.Response {
	c.t.Helper()
	var head [8]byte
	_, err := io.ReadFull(c, head[:])
	require.NoError(c.t, err)
	require.Equal(c.t, byte(correlation), head[7])
	body := make([]byte, int(head[0])<<24+int(head[1])<<16+int(head[2])<<8+int(head[3])-4)
	_, err = io.ReadFull(c, body)
	require.NoError(c.t, err)
	resp := to.ResponseKind()
	require.NoError(c.t, resp.ReadFrom(body))
	return resp
}

// listOffset asks for the earliest or the latest offset of a partition, in a version up to 5.
func (c *rawConn) listOffset(version int16, at storage.TopicPartition, which int64) kmsg.ListOffsetsResponseTopicPartition {
	c.t.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = version, -1
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition, p.Timestamp = at.Index, which
	t := kmsg.NewListOffsetsRequestTopic()
	t.Topic, t.Partitions = at.Topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	c.send(req)
	return c.receive(req, c.next).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

// fetchRequest asks for one partition, in a version with the older header.
func fetchRequest(at storage.TopicPartition, from int64, atLeast int, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = 11, -1
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = int32(atLeast), 1<<20, int32(wait.Milliseconds())
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = at.Index, from, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.Partitions = at.Topic, append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

func fetched(resp kmsg.Response) *kmsg.FetchResponseTopicPartition {
	return &resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
