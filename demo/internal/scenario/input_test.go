package scenario

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

func readLines(t *testing.T, r io.Reader) (got []wire.Op, err error) {
	writes := make(chan wire.Op, 10)
	err = Lines{Name: "input", Reader: io.NopCloser(r)}.Run(t.Context(), writes)
	close(writes)
	for o := range writes {
		got = append(got, o)
	}
	return got, err
}

func TestLineEndingsAndByteOrderMarkDoNotChangeTheWrites(t *testing.T) {
	want := []wire.Op{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}, {Key: "c", Value: "3"}}
	for _, text := range []string{
		"a=1\rb=2\rc=3\r",
		"a=1\r\nb=2\r\nc=3\r\n",
		"a=1\r\r\nb=2\n\rc=3",
		"\uFEFFa=1\nb=2\nc=3\n",
		"\uFEFF\r\na=1\r\n\uFEFFb=2\r\nc=3",
	} {
		for _, r := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			got, err := readLines(t, r)
			require.NoError(t, err, "%q", text)
			require.Equal(t, want, got, "%q", text)
		}
	}
}

func TestLineNumbersCountEachEndingOnce(t *testing.T) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		_, err := readLines(t, iotest.OneByteReader(strings.NewReader("a=1"+end+end+"bad"+end)))
		require.ErrorContains(t, err, "line 3:", "%q", end)
	}
}

func TestUTF16InputIsRejected(t *testing.T) {
	for _, text := range []string{"\xff\xfea\x00=\x001\x00", "\xfe\xff\x00a\x00=\x001"} {
		got, err := readLines(t, strings.NewReader(text))
		require.ErrorContains(t, err, "input is UTF-16")
		require.Empty(t, got)
	}
}

func TestInput_TheLongestLineIsTheLongestWrite(t *testing.T) {
	for _, end := range []string{"", "\n", "\r\n", "\r"} {
		for size, complaint := range map[int]string{wire.MaxOp - 1: "", wire.MaxOp: "", wire.MaxOp + 1: "line 1: longer than", 2 * wire.MaxOp: "line 1: longer than"} {
			writes := make(chan wire.Op, 1)
			in := Lines{Name: "test", Reader: io.NopCloser(strings.NewReader("key=" + strings.Repeat("x", size-3) + end))}
			err := in.Run(t.Context(), writes)
			if complaint != "" {
				assert.ErrorContains(t, err, complaint, "%d bytes", size)
				continue
			}
			require.NoError(t, err, "%d bytes and %q", size, end)
			require.Equal(t, size, (<-writes).Size())
		}
	}
}
