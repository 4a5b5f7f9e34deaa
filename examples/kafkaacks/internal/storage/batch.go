package storage

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Batches are stored and served as received; kmsg.RecordBatch has the layout. The leader sets only the base offset
// and leader epoch, which the checksum does not cover.

const (
	BatchHeaderSize = 61
	batchPrefix     = 12 // what the length does not count
	MaxBatchSize    = 1 << 20

	magic   = 2  // the version of the format
	magicAt = 16 // the same in every version
	crcFrom = 21 // the checksum covers the rest of the batch

	attrTransactional = 1 << 4
	AttrControl       = 1 << 5
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// BatchInfo is the parsed header of a record batch.
type BatchInfo struct {
	Base     int64 // offset of the first record
	Size     int   // all of it, in bytes
	count    int32 // records
	attrs    int16
	producer int64 // -1: not an idempotent one
	epoch    int16
	sequence int32 // of the first record
}

// Last returns the offset of the batch's last record.
func (i BatchInfo) Last() int64 { return i.Base + int64(i.count) - 1 }

// lastSequence wraps as sequences do.
func (i BatchInfo) lastSequence() int32 {
	return int32((int64(i.sequence) + int64(i.count) - 1) & (1<<31 - 1))
}

// batchSize returns the size of the batch at the start of b.
func batchSize(b []byte) int { return batchPrefix + int(int32(binary.BigEndian.Uint32(b[8:]))) }

// parseBatch validates the first batch in b.
func parseBatch(b []byte) (BatchInfo, error) {
	var h kmsg.RecordBatch
	if h.ReadFrom(b) != nil || h.Magic != magic || crc32.Checksum(b[crcFrom:batchSize(b)], castagnoli) != uint32(h.CRC) {
		return BatchInfo{}, kerr.CorruptMessage
	}
	if h.NumRecords < 1 || h.LastOffsetDelta != h.NumRecords-1 {
		return BatchInfo{}, kerr.InvalidRecord
	}
	return BatchInfo{h.FirstOffset, batchSize(b), h.NumRecords, h.Attributes, h.ProducerID, h.ProducerEpoch, h.FirstSequence}, nil
}

// ParseProduced validates the records of a Produce request, which must be exactly one batch.
func ParseProduced(b []byte) (BatchInfo, error) {
	i, err := parseBatch(b)
	switch {
	case err != nil:
		return i, err
	case i.Size != len(b) || i.attrs&(attrTransactional|AttrControl) != 0:
		return i, kerr.InvalidRecord
	case i.producer >= 0 && (i.epoch < 0 || i.sequence < 0):
		return i, kerr.InvalidRecord
	}
	return i, nil
}

// setBaseOffset writes the base offset and leader epoch into a batch.
func setBaseOffset(b []byte, base int64) {
	binary.BigEndian.PutUint64(b, uint64(base))
	binary.BigEndian.PutUint32(b[12:], LeaderEpoch)
}

// LeaderEpoch is constant, since there are no elections.
const LeaderEpoch = 0
