package wire

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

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
	if cap(f.buf) < n {
		f.buf = make([]byte, n)
	}
	f.buf = f.buf[:n]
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

func AppendOps(buf []byte, k Kind, ops []Op) []byte {
	return appendFrame(buf, k, func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(len(ops)))
		for _, o := range ops {
			b = binary.AppendUvarint(b, o.ID)
			b = appendString(b, o.Key)
			b = appendString(b, o.Value)
		}
		return b
	})
}

func DecodeOps(body []byte) ([]Op, error) {
	d := decoder{rest: body}
	ops := make([]Op, d.count(3))
	for i := range ops {
		ops[i] = Op{ID: d.uvarint(), Key: d.string(), Value: d.string()}
	}
	return ops, d.end()
}

func AppendReplies(buf []byte, replies []Reply) []byte {
	return appendFrame(buf, KindReply, func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(len(replies)))
		for _, a := range replies {
			b = binary.AppendUvarint(b, a.ID)
			b = binary.AppendUvarint(b, a.Stored)
			b = append(b, byte(a.End), byte(a.Reason))
		}
		return b
	})
}

func DecodeReplies(body []byte) ([]Reply, error) {
	d := decoder{rest: body}
	replies := make([]Reply, d.count(4))
	for i := range replies {
		replies[i] = Reply{ID: d.uvarint(), Stored: d.uvarint(), End: waitlist.End(d.byte()), Reason: Rejection(d.byte())}
	}
	return replies, d.end()
}

func AppendIDs(buf []byte, k Kind, ids ...uint64) []byte {
	return appendFrame(buf, k, func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(len(ids)))
		for _, id := range ids {
			b = binary.AppendUvarint(b, id)
		}
		return b
	})
}

func DecodeIDs(body []byte) ([]uint64, error) {
	d := decoder{rest: body}
	ids := make([]uint64, d.count(1))
	for i := range ids {
		ids[i] = d.uvarint()
	}
	return ids, d.end()
}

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

// count reads the number of elements that follow, of at least size bytes each.
// It is checked against what is there before anything is allocated for it.
func (d *decoder) count(size int) int {
	n := d.uvarint()
	if n > uint64(len(d.rest)/size) {
		d.fail()
		return 0
	}
	return int(n)
}

// end reports whether the body was as it had to be, to its last byte.
func (d *decoder) end() error {
	if d.failed || len(d.rest) > 0 {
		return ErrMalformed
	}
	return nil
}
