package wire

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// FrameReader cuts a stream into frames.
type FrameReader struct {
	r   *bufio.Reader
	buf []byte
}

func NewFrameReader(r io.Reader) *FrameReader {
	return &FrameReader{r: bufio.NewReaderSize(r, 64<<10)}
}

// Next returns the next frame. The body is valid until the next call. The
// error is io.EOF only between two frames.
func (f *FrameReader) Next() (Kind, []byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(f.r, head[:]); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint32(head[:]))
	if n < 1 || n > MaxFrame {
		return 0, nil, fmt.Errorf("%w: its length is %d", ErrMalformed, n)
	}
	f.buf = slices.Grow(f.buf[:0], n)[:n]
	if _, err := io.ReadFull(f.r, f.buf); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return 0, nil, err
	}
	return Kind(f.buf[0]), f.buf[1:], nil
}

// appendFrame appends a frame whose body is what fill appends.
func appendFrame(buf []byte, k Kind, fill func([]byte) []byte) []byte {
	start := len(buf)
	buf = fill(append(buf, 0, 0, 0, 0, byte(k)))
	binary.BigEndian.PutUint32(buf[start:], uint32(len(buf)-start-4))
	return buf
}

func appendString(buf []byte, s string) []byte {
	return append(binary.AppendUvarint(buf, uint64(len(s))), s...)
}

func AppendHello(buf []byte, h Hello) []byte {
	return appendFrame(buf, KindHello, func(b []byte) []byte {
		b = binary.AppendUvarint(b, h.Token)
		role := byte(0)
		if h.Client {
			role = 1
		}
		return binary.AppendUvarint(append(b, role), uint64(h.Peer))
	})
}

func DecodeHello(body []byte) (Hello, error) {
	d := decoder{rest: body}
	h := Hello{Token: d.uvarint()}
	h.Client = d.byte() == 1
	h.Peer = waitlist.PeerID(d.uvarint())
	return h, d.end()
}

// Fit says how many of the ops go into one frame that may have so many.
func Fit(ops []Op, most int) int {
	bytes := 0
	for i, o := range ops {
		bytes += o.Size()
		if i == most || i > 0 && bytes > MaxBatchBytes {
			return i
		}
	}
	return len(ops)
}

// appendBatch appends a frame that holds the number of items, and then each of them.
func appendBatch[T any](buf []byte, k Kind, items []T, appendItem func([]byte, T) []byte) []byte {
	return appendFrame(buf, k, func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(len(items)))
		for _, item := range items {
			b = appendItem(b, item)
		}
		return b
	})
}

// decodeBatch reverses appendBatch. Each item takes at least size bytes, which bounds the number that a body can
// claim before anything is allocated.
func decodeBatch[T any](body []byte, size int, decodeItem func(*decoder) T) ([]T, error) {
	d := &decoder{rest: body}
	n := d.uvarint()
	if n > uint64(len(d.rest)/size) {
		return nil, ErrMalformed
	}
	items := make([]T, n)
	for i := range items {
		items[i] = decodeItem(d)
	}
	return items, d.end()
}

func AppendOps(buf []byte, k Kind, ops []Op) []byte {
	return appendBatch(buf, k, ops, func(b []byte, o Op) []byte {
		b = binary.AppendUvarint(b, o.ID)
		b = appendString(b, o.Key)
		return appendString(b, o.Value)
	})
}

func DecodeOps(body []byte) ([]Op, error) {
	return decodeBatch(body, 3, func(d *decoder) Op { return Op{ID: d.uvarint(), Key: d.string(), Value: d.string()} })
}

func AppendReplies(buf []byte, replies []Reply) []byte {
	return appendBatch(buf, KindReply, replies, func(b []byte, r Reply) []byte {
		b = binary.AppendUvarint(b, r.ID)
		b = binary.AppendUvarint(b, r.Stored)
		return append(b, byte(r.End), byte(r.Reason))
	})
}

func DecodeReplies(body []byte) ([]Reply, error) {
	return decodeBatch(body, 4, func(d *decoder) Reply {
		return Reply{ID: d.uvarint(), Stored: d.uvarint(), End: waitlist.End(d.byte()), Reason: Rejection(d.byte())}
	})
}

func AppendIDs(buf []byte, k Kind, ids ...uint64) []byte {
	return appendBatch(buf, k, ids, binary.AppendUvarint)
}

func DecodeIDs(body []byte) ([]uint64, error) { return decodeBatch(body, 1, (*decoder).uvarint) }

// decoder reads a body from the front. The first thing that does not fit fails
// it; from then on it returns zeros, so that callers check once, with end.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) fail() { d.rest, d.failed = nil, true }

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) byte() byte {
	if len(d.rest) == 0 {
		d.fail()
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return b
}

func (d *decoder) string() string {
	n := d.uvarint()
	if n > uint64(len(d.rest)) {
		d.fail()
		return ""
	}
	s := string(d.rest[:n])
	d.rest = d.rest[n:]
	return s
}

// end reports whether the body was as it had to be, to its last byte.
func (d *decoder) end() error {
	if d.failed || len(d.rest) > 0 {
		return ErrMalformed
	}
	return nil
}
