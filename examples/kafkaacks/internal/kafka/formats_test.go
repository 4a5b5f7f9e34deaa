package kafka

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// Each log holds three committed records in two batches. Version 1 wrote no checkpoint.
func TestReleasedFilesOpen(t *testing.T) {
	name := storage.TopicPartition{Topic: "orders", Index: 0}
	for version, checkpoint := range map[string]int64{"v1": 0, "v2": 3} {
		t.Run(version, func(t *testing.T) {
			dir := fixture.Copy(t, version)
			want := fixture.Read(t, filepath.Join(dir, "orders-0.log"))
			marks, err := storage.ReadCheckpoint(dir)
			require.NoError(t, err)
			require.Equal(t, checkpoint, marks[name])

			w := newTestEnv(t, never)
			w.Kill(1)
			require.NoError(t, os.CopyFS(filepath.Join(w.dir, "broker-1"), os.DirFS(dir)))
			w.topic("orders", 1, led1)
			require.NoError(t, w.Start(1))
			conn, req := w.dial(1), fetchRequest(name, 0, len(want), testTimeout)
			conn.send(req)
			got := fetched(conn.receive(req, 1))
			require.Equal(t, want, got.RecordBatches)
			require.EqualValues(t, 3, got.HighWatermark)
		})
	}
}

func TestUnknownCheckpointIsRejected(t *testing.T) {
	w := newTestEnv(t, never)
	w.Kill(1)
	for _, content := range []string{
		"99\n1\norders 0 3\n",
		"1\n0\n",
		"0\n1\norders 0 3 7\n",
		"0\n1\norders 0 3\nepoch 7\n",
		"0\n2\norders 0 3\n",
		"0\n1\norders 0 -3\n",
		"0\n-1\n",
	} {
		fixture.Rejected(t, filepath.Join(w.dir, "broker-1", storage.CheckpointFile), []byte(content), func() error { return w.Start(1) })
	}
}

func TestMetadataBeforeVersion4CreatesTheTopic(t *testing.T) {
	w := newTestEnv(t, never)
	for version, want := range map[int16]error{1: nil, 2: nil, 3: nil, 4: kerr.UnknownTopicOrPartition} {
		topic := fmt.Sprint("new-", version)
		req := &kmsg.MetadataRequest{Version: version, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		conn := w.dial(1)
		conn.send(req)
		got := conn.receive(req, 1).(*kmsg.MetadataResponse).Topics[0]
		require.Equal(t, want, kerr.ErrorForCode(got.ErrorCode), topic)
		require.Equal(t, want == nil, w.Metadata(topic) != nil, topic)
	}
}
