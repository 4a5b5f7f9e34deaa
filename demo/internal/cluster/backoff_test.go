package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

func TestBackoff_DoublesAndResetsOnProgress(t *testing.T) {
	var b backoff
	attempts := func(intervals int) (at []int) {
		for i := 1; i <= intervals; i++ {
			if b.due(false) {
				at = append(at, i)
			}
		}
		return at
	}
	assert.Equal(t, []int{1, 3, 7, 15, 31, 63, 127, 191, 255}, attempts(300))
	assert.False(t, b.due(true))
	assert.Equal(t, []int{1, 3}, attempts(4))
}

// While the log is quiet nothing is overdue. What gets lost afterwards is sent again after one interval.
func TestBackoff_OfALogDoesNotGrowWhileNothingIsMissing(t *testing.T) {
	var l Log
	c := l.NewCursor(1, func() uint64 { return 0 })
	for range 3600 {
		c.Resend()
	}
	l.Append(wire.Op{ID: 1})
	require.NotEmpty(t, c.Next(nil))
	require.Empty(t, c.Next(nil))
	c.Resend()
	require.NotEmpty(t, c.Next(nil))
}

// A slow peer takes nothing for every other interval. It must not get all its hints again each time.
func TestBackoff_OfHintsGrowsWhileTheConnectionIsBlocked(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	h.Write(wire.Op{ID: 1})
	copies := 0
	for interval := range 128 {
		if interval%2 == 0 {
			copies += len(sentHints(t, h, 1))
		}
		h.Resend()
	}
	assert.Equal(t, 7, copies, "the time between two copies doubles")
	h.Rewind()
	assert.Len(t, sentHints(t, h, 1), 1)
	h.Resend()
	assert.Len(t, sentHints(t, h, 1), 1, "on a new connection it begins anew")
}
