//go:build unix

package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	frameHeader = 12
	maxFrame    = 1 << 30
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	ErrCorrupt = errors.New("the log is damaged before its end")
)

// cutFrame takes the frame at the start of b. ok is false if it is torn, which only the
// last frame can be.
func cutFrame(last uint32, b []byte) (payload []byte, sum uint32, ok bool, err error) {
	if len(b) < frameHeader {
		return nil, 0, false, nil
	}
	size := binary.LittleEndian.Uint32(b)
	head := crc32.Update(last, castagnoli, b[:4])
	if size == 0 || head != binary.LittleEndian.Uint32(b[4:]) {
		// A crash can persist a file's size without its data, which then reads as zeros.
		if zeros(b) {
			return nil, 0, false, nil
		}
		return nil, 0, false, ErrCorrupt
	}
	if uint64(size) > uint64(len(b)-frameHeader) {
		return nil, 0, false, nil
	}
	payload, rest := b[frameHeader:frameHeader+size], b[frameHeader+size:]
	sum = crc32.Update(head, castagnoli, payload)
	if sum != binary.LittleEndian.Uint32(b[8:]) {
		if zeros(rest) {
			return nil, 0, false, nil
		}
		return nil, 0, false, ErrCorrupt
	}
	return payload, sum, true, nil
}

// beginsWithFrame reports whether b, as far as it was written, can be the first frame of a log. That frame is under
// 16 MiB, since a leader sends a new node one message at a time, and its payload begins with the message type.
func beginsWithFrame(b []byte) bool {
	b = bytes.TrimRight(b, "\x00")
	start := []byte{1 << 3, byte(raftpb.MsgStorageAppend)} // field 1, a varint
	payload := b[min(frameHeader, len(b)):]
	return (len(b) < 4 || b[3] == 0) && bytes.HasPrefix(start, payload[:min(len(start), len(payload))])
}

func zeros(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

// BatchMessage returns the payload of a frame.
func BatchMessage(hard *raftpb.HardState, entries []*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgStorageAppend.Enum(),
		Term: hard.Term, Vote: hard.Vote, Commit: hard.Commit, Entries: entries,
	}
}

// decodeBatch parses a frame's payload. It rejects anything that this program does not
// write, such as a snapshot: a node that skipped it would start from the wrong state.
func decodeBatch(payload []byte) (*raftpb.HardState, []*raftpb.Entry, error) {
	m := new(raftpb.Message)
	if err := proto.Unmarshal(payload, m); err != nil {
		return nil, nil, err
	}
	hard := &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	if !proto.Equal(m, BatchMessage(hard, m.Entries)) {
		return nil, nil, errors.New("record of an unknown type, or with unknown fields")
	}
	for _, e := range m.Entries {
		if e.GetType() != raftpb.EntryNormal || len(e.ProtoReflect().GetUnknown()) > 0 {
			return nil, nil, fmt.Errorf("entry %d is of an unknown type, or has unknown fields", e.GetIndex())
		}
	}
	return hard, m.Entries, nil
}
