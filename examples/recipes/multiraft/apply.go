package multiraft

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// queueApply has m's entries applied after the earlier ones, on a worker of this shard.
func (s *Shard) queueApply(m *raftpb.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.applies = append(s.applies, m); len(s.applies) > 1 {
		return // the worker is running
	}
	s.workers.Go(func() {
		for m != nil {
			for _, entry := range m.Entries {
				s.applyEntry(entry)
			}
			s.respond(m)
			s.mu.Lock()
			if s.applies, m = slices.Delete(s.applies, 0, 1), nil; len(s.applies) > 0 && !s.closed {
				m = s.applies[0]
			}
			s.mu.Unlock()
		}
	})
}

// applyEntry updates the state machine, and then ends the requests that waited for the entry.
func (s *Shard) applyEntry(entry *raftpb.Entry) {
	switch {
	case entry.GetType() == raftpb.EntryConfChange:
		var change raftpb.ConfChange
		s.applyChange(entry, &change)
		s.Log.Complete(change.GetId(), nil)
	case entry.GetType() == raftpb.EntryConfChangeV2: // proposed through WithRaft
		s.applyChange(entry, new(raftpb.ConfChangeV2))
	case len(entry.Data) >= idSize:
		result := s.config.Apply(entry.GetIndex(), entry.Data[idSize:])
		s.Log.Complete(binary.BigEndian.Uint64(entry.Data), result)
	default:
		// This is an empty entry of Raft's own. Unless the state machine records its index, a
		// compaction up to here removes the entry from which the shard would restart.
		s.config.SetMembers(entry.GetIndex(), s.members)
	}
	s.Log.Applied(entry.GetTerm(), entry.GetIndex())
}

// applyChange decodes an entry into change, and applies that change of members.
func (s *Shard) applyChange(entry *raftpb.Entry, change raftpb.ConfChangeI) {
	if err := proto.Unmarshal(entry.Data, change.(proto.Message)); err != nil {
		panic(err) // The leader parsed the entry before it appended it, so the log is corrupt.
	}
	s.WithRaft(func(node *raft.RawNode) { s.members = node.ApplyConfChange(change) })
	s.config.SetMembers(entry.GetIndex(), s.members)
}
