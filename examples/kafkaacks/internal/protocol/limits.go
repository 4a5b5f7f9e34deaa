package protocol

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request consists of payload and structure. The payload is the records of a Produce request, and
// the names of a Metadata request, whose topics need not exist yet. It costs about its own size in
// memory. The rest is structure: arrays and tagged fields, which decoding can make hundreds of
// times larger. So the structure has a limit of its own, which grows only with the cluster.
const (
	// BaseStructure is the limit on a request's structure in a cluster without partitions.
	BaseStructure = 256 << 10
	// PartitionStructure is what a request needs to list a partition, besides its topic's name.
	PartitionStructure = 64

	maxRequest = 100 << 20 // socket.request.max.bytes, and the most that franz-go sends by default
	maxNames   = 16 << 20  // a new topic for each of the 50,000 records that franz-go may buffer
)

// ErrTooLarge is the error of a request that exceeds a limit.
var ErrTooLarge = errors.New("request too large")

// maxSize returns the limit on a whole request, given the limit on its structure.
func maxSize(key kmsg.Key, maxStructure int64) int64 {
	switch key {
	case kmsg.Produce:
		return maxRequest
	case kmsg.Metadata:
		return min(maxStructure+maxNames, maxRequest)
	}
	return min(maxStructure, maxRequest)
}

// payloadSize measures the payload in the body of req, without decoding it. A body that is cut off
// has no payload, since kmsg would allocate its arrays before it noticed.
func payloadSize(req kmsg.Request, body []byte) (size int) {
	b := &kbin.Reader{Src: body}
	readCount, readBytes := b.ArrayLen, b.NullableBytes
	readString := func() []byte { return b.Span(max(int(b.Int16()), 0)) }
	if req.IsFlexible() {
		readCount, readBytes, readString = b.CompactArrayLen, b.CompactNullableBytes, b.CompactNullableBytes
	}
	readArray := func(readElement func()) {
		for n := readCount(); n > 0 && b.Ok(); n-- {
			readElement()
			if req.IsFlexible() {
				kmsg.SkipTags(b)
			}
		}
	}
	switch req.(type) {
	case *kmsg.MetadataRequest:
		readArray(func() { size += len(readString()) })
	case *kmsg.ProduceRequest:
		readString() // transactional id
		b.Int16()    // acks
		b.Int32()    // timeout
		readArray(func() {
			readString() // topic
			readArray(func() {
				b.Int32() // partition
				size += len(readBytes())
			})
		})
	}
	if !b.Ok() {
		return 0
	}
	return size
}
