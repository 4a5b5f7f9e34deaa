package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
)

// Each log holds three committed records in two batches. Version 1 wrote no checkpoint.
func TestReleasedFilesOpen(t *testing.T) {
	name := partitionName{"orders", 0}
	for version, checkpoint := range map[string]int64{"v1": 0, "v2": 3} {
		t.Run(version, func(t *testing.T) {
			dir := fixture.Copy(t, version)
			want := fixture.Read(t, filepath.Join(dir, "orders-0.log"))
			marks, err := readCheckpoint(dir)
			require.NoError(t, err)
			require.Equal(t, checkpoint, marks[name])

			w := newWorld(t, never)
			w.kill(1)
			require.NoError(t, os.CopyFS(filepath.Join(w.folder, "broker-1"), os.DirFS(dir)))
			w.topic("orders", 1, led1)
			require.NoError(t, w.start(1))
			conn, req := w.dial(1), fetchRequest(name, 0, len(want), patience)
			conn.send(req)
			got := fetched(conn.receive(req, 1))
			require.Equal(t, want, got.RecordBatches)
			require.EqualValues(t, 3, got.HighWatermark)
		})
	}
}

func TestUnknownBatchIsRejected(t *testing.T) {
	path := filepath.Join(fixture.Copy(t, "v2"), "orders-0.log")
	whole := fixture.Read(t, path)
	open := func() error { _, err := openLog(path, func(batchInfo) {}); return err }
	for name, change := range map[string]func(b []byte){
		"magic 0":      func(b []byte) { b[magicAt] = 0 },
		"magic 1":      func(b []byte) { b[magicAt] = 1 },
		"magic 3":      func(b []byte) { b[magicAt] = 3 },
		"magic 3, gap": func(b []byte) { b[magicAt] = 3; place(b, 100) },
		"control":      func(b []byte) { b[22] |= attrControl },
		"compacted":    func(b []byte) { b[26] += 5 },
		"other offset": func(b []byte) { place(b, 100) },
		"too large":    func(b []byte) { binary.BigEndian.PutUint32(b[8:], maxBatchSize) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, start := range []int{0, batchSize(whole)} {
				content := slices.Clone(whole)
				b := content[start:][:batchSize(content[start:])]
				change(b)
				binary.BigEndian.PutUint32(b[17:], checksum(b))
				fixture.Rejected(t, path, content, open)
			}
		})
	}
	fixture.Rejected(t, path, []byte("the log of some other program\n"), open)

	large := newBatch(strings.Repeat("x", maxBatchSize))
	place(large, 100)
	fixture.Rejected(t, path, slices.Concat(whole, large), open)
}

func TestRemainsOfAFailedWriteAreNoUnknownFormat(t *testing.T) {
	path := filepath.Join(fixture.Copy(t, "v2"), "orders-0.log")
	whole := fixture.Read(t, path)
	failed := newBatch(strings.Repeat("x", 200))
	place(failed, 3)
	zeros := make([]byte, 100)
	for _, tail := range [][]byte{failed[70:], zeros, slices.Concat(failed[:magicAt], zeros)} {
		require.NoError(t, os.WriteFile(path, slices.Concat(whole, tail), 0o644))
		l, err := openLog(path, func(batchInfo) {})
		require.NoError(t, err)
		require.NoError(t, l.close())
		require.Equal(t, whole, fixture.Read(t, path))
	}
}

func TestUnknownCheckpointIsRejected(t *testing.T) {
	w := newWorld(t, never)
	w.kill(1)
	for _, content := range []string{
		"99\n1\norders 0 3\n",
		"1\n0\n",
		"0\n1\norders 0 3 7\n",
		"0\n1\norders 0 3\nepoch 7\n",
		"0\n2\norders 0 3\n",
		"0\n1\norders 0 -3\n",
		"0\n-1\n",
	} {
		fixture.Rejected(t, filepath.Join(w.folder, "broker-1", checkpointFile), []byte(content), func() error { return w.start(1) })
	}
}

func TestMetadataBeforeVersion4CreatesTheTopic(t *testing.T) {
	w := newWorld(t, never)
	for version, want := range map[int16]error{1: nil, 2: nil, 3: nil, 4: kerr.UnknownTopicOrPartition} {
		topic := fmt.Sprint("new-", version)
		req := &kmsg.MetadataRequest{Version: version, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		conn := w.dial(1)
		conn.send(req)
		got := conn.receive(req, 1).(*kmsg.MetadataResponse).Topics[0]
		require.Equal(t, want, kerr.ErrorForCode(got.ErrorCode), topic)
		require.Equal(t, want == nil, w.metadata(topic) != nil, topic)
	}
}
