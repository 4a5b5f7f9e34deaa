//go:build unix

package storage

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
)

const (
	journalHeader   = 12
	journalHeaderV1 = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// cutRecord returns the first record's payload and total size. n is 0 at the end of data or at a torn record: one
// that is cut short or has unwritten pages. Those read as zeros, which JSON never contains.
func cutRecord(data []byte) (payload []byte, n int, err error) {
	if len(data) < journalHeader {
		return nil, 0, nil
	}
	head, rest := data[:journalHeader], data[journalHeader:]
	if crc32.Checksum(head[:4], castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
		if len(bytes.TrimLeft(rest, "\x00")) == 0 {
			return nil, 0, nil
		}
		return nil, 0, errors.New("damaged length of a record")
	}
	length := int(binary.LittleEndian.Uint32(head))
	if length > len(rest) {
		return nil, 0, nil
	}
	payload = rest[:length]
	if crc32.Checksum(payload, castagnoli) == binary.LittleEndian.Uint32(head[8:]) {
		return payload, journalHeader + length, nil
	}
	// One zero in the middle may come from a flipped bit, two do not.
	if length == len(rest) && (bytes.HasSuffix(payload, []byte{0}) || bytes.Contains(payload, []byte{0, 0})) {
		return nil, 0, nil
	}
	return nil, 0, errors.New("damaged record")
}

// cutRecordV1 is cutRecord for version 1. The length is unprotected there, so a record
// counts as torn only if its payload looks torn too: the JSON breaks off, or a whole
// sector of it is zeros.
func cutRecordV1(data []byte) (payload []byte, n int, err error) {
	const sector = 512
	if len(bytes.TrimRight(data, "\x00")) <= journalHeaderV1 {
		return nil, 0, nil
	}
	length, rest := int(binary.LittleEndian.Uint32(data)), data[journalHeaderV1:]
	if 0 < length && length <= len(rest) && crc32.Checksum(rest[:length], castagnoli) == binary.LittleEndian.Uint32(data[4:]) {
		return rest[:length], journalHeaderV1 + length, nil
	}
	written := bytes.TrimRight(rest, "\x00")
	err = json.NewDecoder(bytes.NewReader(written)).Decode(new(json.RawMessage))
	breaksOff := len(written) < length && errors.Is(err, io.ErrUnexpectedEOF)
	hasHole := len(rest) == length && bytes.Contains(rest, make([]byte, sector))
	if breaksOff || hasHole {
		return nil, 0, nil
	}
	return nil, 0, errors.New("damaged record")
}

// beginsWith reports whether data, as far as it was written, can be a record whose payload begins with start.
func beginsWith(data []byte, start string) bool {
	data = bytes.TrimRight(data, "\x00")
	if len(data) > 3 && data[3] != 0 { // a length of 16 MiB or more, as in any text
		return false
	}
	at := func(header int) bool {
		payload := data[min(header, len(data)):]
		return strings.HasPrefix(start, string(payload[:min(len(start), len(payload))]))
	}
	return at(journalHeader) || at(journalHeaderV1)
}

// decodeRecord rejects what it does not understand in full, since compaction would drop it.
func decodeRecord[R any](payload []byte) (r R, err error) {
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&r); err != nil {
		return r, fmt.Errorf("unknown record: %w", err)
	}
	if dec.InputOffset() < int64(len(payload)) {
		return r, errors.New("unknown record: data follows the JSON value")
	}
	return r, nil
}

func appendRecord(buf []byte, record any) ([]byte, error) {
	payload, err := json.Marshal(record)
	start := len(buf)
	buf = binary.LittleEndian.AppendUint32(buf, uint32(len(payload)))
	buf = binary.LittleEndian.AppendUint32(buf, crc32.Checksum(buf[start:], castagnoli))
	buf = binary.LittleEndian.AppendUint32(buf, crc32.Checksum(payload, castagnoli))
	return append(buf, payload...), err
}
