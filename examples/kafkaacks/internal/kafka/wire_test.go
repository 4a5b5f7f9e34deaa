package kafka

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/batchtest"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/protocol"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// someRequests are one of each kind, in old and new versions.
func someRequests() [][]byte {
	at := storage.TopicPartition{Topic: "orders", Index: 0}
	produce := produceRequest(at, acksAll, 100*time.Millisecond, batchtest.New("a", "b"))
	metadata := kmsg.NewPtrMetadataRequest()
	mt := kmsg.NewMetadataRequestTopic()
	mt.Topic = new("orders")
	metadata.Topics = append(metadata.Topics, mt)
	offsets := kmsg.NewPtrListOffsetsRequest()
	ot := kmsg.NewListOffsetsRequestTopic()
	ot.Topic, ot.Partitions = "orders", append(ot.Partitions, kmsg.NewListOffsetsRequestTopicPartition())
	offsets.Topics = append(offsets.Topics, ot)

	var frames [][]byte
	for _, req := range []kmsg.Request{
		produce, metadata, offsets, fetchRequest(at, 0, 1, 10*time.Millisecond),
		kmsg.NewPtrApiVersionsRequest(), kmsg.NewPtrInitProducerIDRequest(),
	} {
		s := protocol.Supported[kmsg.Key(req.Key())]
		for _, version := range []int16{s.Lowest, s.Highest} {
			req.SetVersion(version)
			frames = append(frames, kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
		}
	}
	return frames
}

func TestMalformedFramesDoNotHarmABroker(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	seed := uint64(time.Now().UnixNano())
	t.Log("seed", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))

	send := func(frame []byte) {
		conn := w.dial(1)
		_, _ = conn.Write(frame) // the broker may have hung up in the middle
		// It responds, hangs up, or waits for the rest, which never comes.
		_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
		_, _ = conn.Read(make([]byte, 1))
		conn.Close()
	}
	for _, frame := range [][]byte{
		{},
		{0},
		{0, 0, 0, 0},
		{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0},
		{0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0},
		{0x00, 0xff, 0xff, 0xff, 0, 0, 0, 9, 0, 0, 0, 0}, // a long Produce that stops here
		{0, 0, 0, 8, 0x7f, 0xff, 0, 0, 0, 0, 0, 0},       // a kind that does not exist
		{0, 0, 0, 8, 0, 3, 0x7f, 0xff, 0, 0, 0, 0},       // a version that does not
		[]byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
	} {
		send(frame)
	}
	frames := someRequests()
	for range 300 {
		frame := append([]byte(nil), frames[rnd.IntN(len(frames))]...)
		for range 1 + rnd.IntN(4) {
			frame[4+rnd.IntN(len(frame)-4)] = byte(rnd.Uint32())
		}
		if rnd.IntN(4) == 0 {
			frame = frame[:4+rnd.IntN(len(frame)-4)]
			binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
		}
		send(frame)
	}
	// The broker still works, and its log is valid.
	require.NoError(t, w.produce(storage.TopicPartition{Topic: "orders", Index: 0}, acksAll, testTimeout, "fine"))
	require.NoError(t, VerifyReplicas(w.Cluster, storage.TopicPartition{Topic: "orders", Index: 0}))
}

// FuzzParseRequest looks for bytes that a broker cannot stand.
func FuzzParseRequest(f *testing.F) {
	for _, frame := range someRequests() {
		f.Add(frame[4:])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		if len(frame) < protocol.SmallestFrame {
			return
		}
		h, req, err := protocol.ParseRequest(frame, protocol.BaseStructure)
		if err == nil && req != nil {
			require.Equal(t, h.Version, req.GetVersion())
		}
		_, _ = storage.ParseProduced(frame)
	})
}

// A client that is newer than the broker needs this list to choose an older version.
func TestApiVersionsOfAnUnknownVersionListsTheSupportedOnes(t *testing.T) {
	w := newTestEnv(t, never)
	conn := w.dial(1)
	_, err := conn.Write([]byte{0, 0, 0, 8, 0, 18, 0x7f, 0xff, 0, 0, 0, 5})
	require.NoError(t, err)
	req := kmsg.NewPtrApiVersionsRequest()
	resp := conn.receive(req, 5).(*kmsg.ApiVersionsResponse)
	require.Equal(t, kerr.UnsupportedVersion.Code, resp.ErrorCode)
	require.Len(t, resp.ApiKeys, len(protocol.Supported))
}

func TestBadBatchesAreRejectedAndNotStored(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	good := func() []byte { return batchtest.New("a", "b", "c") }
	reseal := func(b []byte) []byte {
		binary.BigEndian.PutUint32(b[17:], batchtest.Checksum(b))
		return b
	}
	for _, bad := range []struct {
		what  string
		batch []byte
		err   error
	}{
		{"empty", nil, kerr.CorruptMessage},
		{"short", good()[:storage.BatchHeaderSize-1], kerr.CorruptMessage},
		{"cut off", good()[:len(good())-1], kerr.CorruptMessage},
		{"two in one", append(good(), good()...), kerr.InvalidRecord},
		{"bit flipped", change(good(), len(good())-1, 1), kerr.CorruptMessage},
		{"old format", change(good(), 16, 1), kerr.CorruptMessage},
		{"wrong count", reseal(change(good(), 60, 7)), kerr.InvalidRecord},
		{"no records", reseal(change(change(good(), 60, 0), 26, 0xff)), kerr.InvalidRecord},
		{"transaction marker", reseal(change(good(), 22, storage.AttrControl)), kerr.InvalidRecord},
		{"too large", batchtest.New(string(make([]byte, storage.MaxBatchSize))), kerr.MessageTooLarge},
	} {
		err := w.produceBatch(1, name, acksAll, testTimeout, bad.batch)
		require.ErrorIs(t, err, bad.err, bad.what)
	}
	w.requireLogged("orders/0: rejected a batch")
	require.ErrorIs(t, w.produceBatch(1, name, 2, testTimeout, good()), kerr.InvalidRequiredAcks)
	require.ErrorIs(t, w.produceBatch(2, name, 1, testTimeout, good()), kerr.NotLeaderForPartition)
	require.ErrorIs(t, w.produceBatch(1, storage.TopicPartition{Topic: "nothing", Index: 0}, 1, testTimeout, good()), kerr.UnknownTopicOrPartition)
	require.ErrorIs(t, w.produceBatch(1, storage.TopicPartition{Topic: "orders", Index: 1}, 1, testTimeout, good()), kerr.UnknownTopicOrPartition)
	require.Zero(t, w.leaderOf(name).log.End())
}

func change(b []byte, at int, to byte) []byte {
	if b[at] == to {
		to++
	}
	b[at] = to
	return b
}

// Without acks an error has no response, so the connection says it.
func TestFailureWithoutAcksEndsTheConnection(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	conn := w.dial(1)
	conn.send(produceRequest(storage.TopicPartition{Topic: "orders", Index: 0}, acksNone, testTimeout, []byte("no batch")))
	_, err := conn.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestInvalidTopicsAreRejected(t *testing.T) {
	w := newTestEnv(t, never)
	w.topic("orders", 1, led1)
	for name, replicas := range map[string][][]int32{
		"../orders": {led1}, "..": {led1}, "": {led1},
		"twice": {{1, 1}}, "stranger": {{1, 4}}, "nobody": {{}},
	} {
		require.Error(t, w.Create(name, 1, replicas), name)
	}
	require.ErrorIs(t, w.Create("orders", 1, [][]int32{led1}), kerr.TopicAlreadyExists)
	require.Equal(t, []string{"orders"}, w.topicNames())
}
