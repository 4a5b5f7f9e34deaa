package wire

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

var (
	someOps     = []Op{{1, "a", "1"}, {1 << 40, "", strings.Repeat("x", 300)}, {0, "key", ""}}
	someReplies = []Reply{{1, 2, waitlist.EndReached, 0}, {3, 1 << 63, waitlist.EndClosed, 0}, {4, 0, 0, ListFull}}
	someIDs     = []uint64{0, 1, 127, 128, 1<<64 - 1}
	someHello   = Hello{Token: 1 << 60, Client: true, Peer: 3}
)

func TestFramesComeBackAsTheyWereSent(t *testing.T) {
	var stream []byte
	stream = AppendHello(stream, someHello)
	stream = AppendOps(stream, KindWrite, someOps)
	stream = AppendReplies(stream, someReplies)
	stream = AppendIDs(stream, KindStored, someIDs...)
	stream = AppendOps(stream, KindAppend, nil)

	// However the network cuts the stream.
	for name, r := range map[string]io.Reader{
		"whole":          bytes.NewReader(stream),
		"byte by byte":   iotest.OneByteReader(bytes.NewReader(stream)),
		"error with eof": iotest.DataErrReader(bytes.NewReader(stream)),
	} {
		t.Run(name, func(t *testing.T) {
			in := NewFrameReader(r)
			next := func(want Kind) []byte {
				k, body, err := in.Next()
				require.NoError(t, err)
				require.Equal(t, want, k)
				return body
			}
			h, err := DecodeHello(next(KindHello))
			require.NoError(t, err)
			assert.Equal(t, someHello, h)
			ops, err := DecodeOps(next(KindWrite))
			require.NoError(t, err)
			assert.Equal(t, someOps, ops)
			replies, err := DecodeReplies(next(KindReply))
			require.NoError(t, err)
			assert.Equal(t, someReplies, replies)
			ids, err := DecodeIDs(next(KindStored))
			require.NoError(t, err)
			assert.Equal(t, someIDs, ids)
			ops, err = DecodeOps(next(KindAppend))
			require.NoError(t, err)
			assert.Empty(t, ops)
			_, _, err = in.Next()
			assert.Equal(t, io.EOF, err)
		})
	}
}

func TestATruncatedStreamIsNotAnOrderlyEnd(t *testing.T) {
	stream := AppendOps(nil, KindWrite, someOps)
	for n := 1; n < len(stream); n++ {
		_, _, err := NewFrameReader(bytes.NewReader(stream[:n])).Next()
		assert.Equal(t, io.ErrUnexpectedEOF, err, "after %d bytes", n)
	}
}

func TestFramesOfNoLengthOrTooMuchAreRejected(t *testing.T) {
	for _, n := range []uint32{0, MaxFrame + 1, 1<<31 - 1, 1<<32 - 1} {
		in := NewFrameReader(bytes.NewReader(binary.BigEndian.AppendUint32(nil, n)))
		_, _, err := in.Next()
		assert.ErrorIs(t, err, ErrMalformed)
		assert.Empty(t, in.buf, "nothing is allocated for it")
	}
}

func TestABodyThatIsCutOrTooLongIsMalformed(t *testing.T) {
	for name, c := range map[string]struct {
		frame  []byte
		decode func([]byte) error
	}{
		"hello":   {AppendHello(nil, someHello), func(b []byte) error { _, err := DecodeHello(b); return err }},
		"ops":     {AppendOps(nil, KindWrite, someOps), func(b []byte) error { _, err := DecodeOps(b); return err }},
		"answers": {AppendReplies(nil, someReplies), func(b []byte) error { _, err := DecodeReplies(b); return err }},
		"ids":     {AppendIDs(nil, KindStored, someIDs...), func(b []byte) error { _, err := DecodeIDs(b); return err }},
	} {
		t.Run(name, func(t *testing.T) {
			body := c.frame[5:]
			require.NoError(t, c.decode(body))
			for n := range len(body) {
				assert.ErrorIs(t, c.decode(body[:n]), ErrMalformed, "after %d bytes", n)
			}
			assert.ErrorIs(t, c.decode(append(bytes.Clone(body), 0)), ErrMalformed)
		})
	}
}

func TestDecode_RejectsACountThatExceedsTheBody(t *testing.T) {
	body := append(binary.AppendUvarint(nil, 1<<62), "xxxxxx"...)
	assert.Less(t, testing.AllocsPerRun(10, func() {
		_, err := DecodeOps(body)
		assert.ErrorIs(t, err, ErrMalformed)
		_, err = DecodeIDs(body)
		assert.ErrorIs(t, err, ErrMalformed)
		_, err = DecodeReplies(body)
		assert.ErrorIs(t, err, ErrMalformed)
	}), 50.0)
}

func TestWhatFitsIntoAFrameIsAccepted(t *testing.T) {
	large := Op{1, "k", strings.Repeat("x", MaxOp-1)}
	for name, ops := range map[string][]Op{
		"many small": make([]Op, 10*MaxBatch),
		"many large": {large, large, large, large, large, large, large},
		"one":        {large},
	} {
		t.Run(name, func(t *testing.T) {
			sent := 0
			for rest := ops; len(rest) > 0; {
				n := Fit(rest, MaxBatch)
				require.Positive(t, n)
				require.LessOrEqual(t, n, MaxBatch)
				_, body, err := NewFrameReader(bytes.NewReader(AppendOps(nil, KindStore, rest[:n]))).Next()
				require.NoError(t, err)
				got, err := DecodeOps(body)
				require.NoError(t, err)
				require.Equal(t, rest[:n], got)
				sent += n
				rest = rest[n:]
			}
			assert.Equal(t, len(ops), sent)
		})
	}
}

// FuzzFrames gives any bytes to every decoder. None may panic, and what one
// accepts must come back the same when it is sent again.
func FuzzFrames(f *testing.F) {
	f.Add(AppendHello(nil, someHello))
	f.Add(AppendOps(nil, KindWrite, someOps))
	f.Add(AppendReplies(nil, someReplies))
	f.Add(AppendIDs(nil, KindStored, someIDs...))
	f.Add([]byte{0, 0, 0, 0})
	f.Add([]byte{255, 255, 255, 255, 1})
	f.Fuzz(func(t *testing.T, stream []byte) {
		in := NewFrameReader(bytes.NewReader(stream))
		again := func(frame []byte) []byte {
			_, body, err := NewFrameReader(bytes.NewReader(frame)).Next()
			require.NoError(t, err)
			return body
		}
		for {
			k, body, err := in.Next()
			if err != nil {
				return
			}
			if h, err := DecodeHello(body); err == nil {
				got, err := DecodeHello(again(AppendHello(nil, h)))
				require.NoError(t, err)
				require.Equal(t, h, got)
			}
			if ops, err := DecodeOps(body); err == nil {
				got, err := DecodeOps(again(AppendOps(nil, k, ops)))
				require.NoError(t, err)
				require.Equal(t, ops, got)
			}
			if replies, err := DecodeReplies(body); err == nil {
				got, err := DecodeReplies(again(AppendReplies(nil, replies)))
				require.NoError(t, err)
				require.Equal(t, replies, got)
			}
			if ids, err := DecodeIDs(body); err == nil {
				got, err := DecodeIDs(again(AppendIDs(nil, k, ids...)))
				require.NoError(t, err)
				require.Equal(t, ids, got)
			}
		}
	})
}

// However a leader batches what it accepts, its peers accept the frame, with the
// longest ids there are.
func TestFrames_NoBatchOfALeaderIsTooLong(t *testing.T) {
	var frame []byte
	for size := range quick.FullOrShort(2*MaxBatchBytes/MaxOp+2, 2) {
		for _, off := range []int{-1, 0, 1} {
			each := max(0, min(MaxOp, size*MaxOp/4+off))
			ops := slices.Repeat([]Op{{ID: 1<<64 - 1, Key: strings.Repeat("k", each)}}, MaxBatch)
			for rest := ops; len(rest) > 0; {
				n := Fit(rest, MaxBatch)
				require.Positive(t, n)
				for _, k := range []Kind{KindStore, KindAppend} {
					frame = AppendOps(frame[:0], k, rest[:n])
					require.LessOrEqual(t, len(frame)-4, MaxFrame)
				}
				rest = rest[n:]
			}
		}
	}
}
