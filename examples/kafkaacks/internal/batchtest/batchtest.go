// Package batchtest builds record batches for tests.
package batchtest

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// New returns a batch from a producer that is not idempotent.
func New(values ...string) []byte { return build(-1, -1, -1, values) }

// FirstOf returns the first batch of an idempotent producer.
func FirstOf(producer int64, values ...string) []byte { return build(producer, 0, 0, values) }

func build(producer int64, epoch int16, sequence int32, values []string) []byte {
	now := time.Now().UnixMilli()
	b := kmsg.RecordBatch{
		Magic: 2, LastOffsetDelta: int32(len(values) - 1), FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producer, ProducerEpoch: epoch, FirstSequence: sequence, NumRecords: int32(len(values)),
	}
	for i, v := range values {
		r := kmsg.Record{OffsetDelta: int32(i), Value: []byte(v)}
		r.Length = int32(len(r.AppendTo(nil)) - 1) // without the length, which is 0 and one byte yet
		b.Records = r.AppendTo(b.Records)
	}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], Checksum(raw))
	return raw
}

// Checksum returns the CRC of a batch.
func Checksum(b []byte) uint32 { return crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)) }
