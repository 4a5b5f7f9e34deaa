//go:build unix

package main

import (
	"encoding/binary"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/waitlist-go/waitlist/examples/internal/fixture"
	"github.com/waitlist-go/waitlist/examples/raftkv/internal/wal"
)

// The logs are those of "raftkv -serve -dir" after three PUTs, two of them to one key.
func TestReleasedLogsOpen(t *testing.T) {
	fixture.Each(t, func(t *testing.T, dir string) {
		c, err := startCluster(t.Context(), dir, recoveryTimeout, 0)
		require.NoError(t, err)
		defer func() { require.NoError(t, c.close(t.Context())) }()
		require.NoError(t, c.converge(t.Context()))
		for _, id := range []uint64{1, 2, 3} {
			values := c.node(id).store.Snapshot()
			require.Equal(t, "new", string(values["a"]))
			require.Equal(t, "two\r\nlines", string(values["b"]))
		}
	})
}

func TestUnknownRecordIsRejected(t *testing.T) {
	field := protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)
	for name, change := range map[string]func(*raftpb.Message){
		"message type":  func(m *raftpb.Message) { m.Type = raftpb.MsgSnap.Enum() },
		"snapshot":      func(m *raftpb.Message) { m.Snapshot = &raftpb.Snapshot{Data: []byte("state")} },
		"message field": func(m *raftpb.Message) { m.ProtoReflect().SetUnknown(field) },
		"entry type":    func(m *raftpb.Message) { m.Entries[0].Type = raftpb.EntryConfChange.Enum() },
		"entry field":   func(m *raftpb.Message) { m.Entries[0].ProtoReflect().SetUnknown(field) },
		"command":       func(m *raftpb.Message) { m.Entries[0].Data = []byte("DEL a") },
	} {
		t.Run(name, func(t *testing.T) {
			hard := &raftpb.HardState{Term: new(uint64(2)), Vote: new(uint64(1)), Commit: new(uint64(1))}
			m := wal.BatchMessage(hard, []*raftpb.Entry{{Term: hard.Term, Index: new(uint64(wal.FirstIndex))}})
			change(m)
			payload, err := proto.Marshal(m)
			require.NoError(t, err)
			frame := binary.LittleEndian.AppendUint32(nil, uint32(len(payload)))
			table := crc32.MakeTable(crc32.Castagnoli)
			head := crc32.Checksum(frame, table)
			frame = binary.LittleEndian.AppendUint32(frame, head)
			frame = binary.LittleEndian.AppendUint32(frame, crc32.Update(head, table, payload))

			dir := fixture.Copy(t, "v2")
			fixture.Rejected(t, filepath.Join(dir, "node1", "raft.wal"), append(frame, payload...), func() error {
				_, err := startCluster(t.Context(), dir, recoveryTimeout, 0)
				require.NotErrorIs(t, err, wal.ErrCorrupt)
				return err
			})
		})
	}
}
