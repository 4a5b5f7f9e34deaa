// Package protocol reads and writes the frames and headers of the Kafka protocol. kmsg encodes their bodies.
package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// versionRange is inclusive.
type versionRange struct{ Lowest, Highest int16 }

// Supported lists the API versions. They end before topic ids, and Produce starts with record batches (magic 2).
var Supported = map[kmsg.Key]versionRange{
	kmsg.Produce:        {3, 9},
	kmsg.Fetch:          {4, 12},
	kmsg.ListOffsets:    {1, 6},
	kmsg.Metadata:       {1, 9},
	kmsg.ApiVersions:    {0, 3},
	kmsg.InitProducerID: {0, 4},
}

const SmallestFrame = 8 // API key, version, correlation id

var errMalformed = errors.New("malformed frame")

// Header is what precedes every request.
type Header struct {
	key         kmsg.Key
	Version     int16
	correlation int32
}

// ReadFrame reads one request. It allocates as bytes arrive, rather than trusting the length.
// It calls maxStructure once the request has begun, since the limit can grow while r is idle.
func ReadFrame(r io.Reader, maxStructure func() int64) ([]byte, error) {
	var head [4 + SmallestFrame]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(head[:])))
	if size < SmallestFrame {
		return nil, fmt.Errorf("%w: %d bytes", errMalformed, size)
	}
	key := kmsg.Key(binary.BigEndian.Uint16(head[4:]))
	if limit := maxSize(key, maxStructure()); size > limit {
		return nil, fmt.Errorf("%w: %s has %d bytes, and the limit is %d", ErrTooLarge, key.Name(), size, limit)
	}
	var b bytes.Buffer
	b.Write(head[4:])
	if _, err := io.CopyN(&b, r, size-SmallestFrame); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// ParseRequest decodes a frame. The request is nil for ApiVersions in an unsupported version, which still gets a
// response.
func ParseRequest(frame []byte, maxStructure int64) (Header, kmsg.Request, error) {
	b := kbin.Reader{Src: frame}
	h := Header{kmsg.Key(b.Int16()), b.Int16(), b.Int32()}
	versions, ok := Supported[h.key]
	if !ok {
		return h, nil, fmt.Errorf("%w: unknown kind %d", errMalformed, h.key)
	}
	if h.Version < versions.Lowest || h.Version > versions.Highest {
		if h.key == kmsg.ApiVersions {
			return h, nil, nil
		}
		return h, nil, fmt.Errorf("%w: version %d of %s", errMalformed, h.Version, h.key.Name())
	}
	b.NullableString() // client id
	req := kmsg.RequestForKey(int16(h.key))
	req.SetVersion(h.Version)
	if req.IsFlexible() {
		kmsg.SkipTags(&b)
	}
	if !b.Ok() {
		return h, nil, fmt.Errorf("%w: header of %s", errMalformed, h.key.Name())
	}
	if size := int64(len(frame) - payloadSize(req, b.Src)); size > maxStructure {
		return h, nil, fmt.Errorf("%w: the structure of %s has %d bytes, and the limit is %d", ErrTooLarge, h.key.Name(), size, maxStructure)
	}
	if err := req.ReadFrom(b.Src); err != nil {
		return h, nil, fmt.Errorf("%w: %s: %w", errMalformed, h.key.Name(), err)
	}
	return h, req, nil
}

// AppendResponse appends a response frame to dst.
func AppendResponse(dst []byte, h Header, resp kmsg.Response) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.correlation))
	// The ApiVersions response header never has tagged fields.
	if resp.IsFlexible() && h.key != kmsg.ApiVersions {
		dst = append(dst, 0)
	}
	dst = resp.AppendTo(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// Versions returns the ApiVersions response. req is nil for an unsupported version, which gets a v0 response.
func Versions(req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req == nil {
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	} else {
		resp.Version = req.Version
	}
	for key, s := range Supported {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: s.Lowest, MaxVersion: s.Highest})
	}
	return resp
}

// CodeOf returns the Kafka error code of err.
func CodeOf(err error) int16 {
	if err == nil {
		return 0
	}
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return known.Code
	}
	return kerr.KafkaStorageError.Code // all other errors come from files
}
