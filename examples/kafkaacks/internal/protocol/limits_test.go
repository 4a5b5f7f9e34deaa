package protocol

import (
	"bytes"
	"io"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestParseRequest_LimitsAllButThePayload(t *testing.T) {
	const payload = 2 * 300
	partition := kmsg.ProduceRequestTopicPartition{Records: make([]byte, 150)}
	partition.UnknownTags.Set(7, []byte("tag"))
	topic := kmsg.ProduceRequestTopic{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{partition, {}, partition}}
	name := kmsg.MetadataRequestTopic{Topic: new(string(make([]byte, 300)))}
	name.UnknownTags.Set(7, []byte("tag"))
	for _, req := range []kmsg.Request{
		&kmsg.ProduceRequest{Topics: slices.Repeat([]kmsg.ProduceRequestTopic{topic}, 2)},
		&kmsg.ProduceRequest{Topics: slices.Repeat([]kmsg.ProduceRequestTopic{topic}, 2), TransactionID: new("id")},
		&kmsg.MetadataRequest{Topics: slices.Repeat([]kmsg.MetadataRequestTopic{name}, 2)},
	} {
		versions := Supported[kmsg.Key(req.Key())]
		for version := versions.Lowest; version <= versions.Highest; version++ {
			req.SetVersion(version)
			frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)[4:]
			structure := int64(len(frame) - payload)
			_, _, err := ParseRequest(frame, structure)
			require.NoError(t, err, "%T v%d", req, version)
			_, _, err = ParseRequest(frame, structure-1)
			require.ErrorIs(t, err, ErrTooLarge, "%T v%d", req, version)
			_, _, err = ParseRequest(frame[:len(frame)-100], structure)
			require.ErrorIs(t, err, ErrTooLarge, "%T v%d: a large request that is cut off must not be decoded", req, version)
		}
	}
}

func TestReadFrame_DoesNotAllocateForALengthAlone(t *testing.T) {
	header := []byte{0x06, 0x40, 0, 0, 0, byte(kmsg.Produce), 0, 9, 0, 0, 0, 1} // 100 MiB
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := ReadFrame(bytes.NewReader(header), func() int64 { return BaseStructure })
	runtime.ReadMemStats(&after)
	require.ErrorIs(t, err, io.EOF)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
}
