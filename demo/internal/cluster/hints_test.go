package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

// sentHints takes all frames that the hints have for a connection and returns the
// ids in them.
func sentHints(t *testing.T, h *Hints, batch int) (ids []uint64) {
	t.Helper()
	for {
		frame := h.Next(nil, batch)
		if len(frame) == 0 {
			return ids
		}
		require.EqualValues(t, wire.KindHint, frame[4])
		ops, err := wire.DecodeOps(frame[5:])
		require.NoError(t, err)
		require.LessOrEqual(t, len(ops), batch)
		for _, o := range ops {
			ids = append(ids, o.ID)
		}
	}
}

func TestHints_AreSentUntilTheyAreAcked(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.Write(wire.Op{ID: id + 1})
	}
	assert.Equal(t, []uint64{1, 2, 3, 4, 5}, sentHints(t, h, 2))
	assert.Empty(t, sentHints(t, h, 2), "each is sent once")
	h.Acked([]uint64{2, 1, 4, 4, 99})
	h.Resend()
	assert.Empty(t, sentHints(t, h, 2), "acks come in, so the others may be on their way")
	h.Resend()
	assert.Equal(t, []uint64{3, 5}, sentHints(t, h, 2), "no ack came for a whole interval")
	h.Write(wire.Op{ID: 6})
	h.Rewind()
	assert.Equal(t, []uint64{3, 5, 6}, sentHints(t, h, 64), "all again over a new connection")
	h.Acked([]uint64{3, 5, 6})
	h.Rewind()
	assert.Empty(t, sentHints(t, h, 64))
	assert.Zero(t, h.Len())
	assert.Zero(t, h.bytes)
	assert.Empty(t, h.order)
	assert.Equal(t, HintCount{Written: 6, Replayed: 6}, h.Counts())
}

func TestHints_AreBoundedInBytesAndWhatIsLostIsCounted(t *testing.T) {
	one := wire.Op{}.Weight()
	h := newHints(3*one, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.Write(wire.Op{ID: id + 1})
	}
	assert.Equal(t, HintCount{Written: 3, Lost: 2}, h.Counts())
	h.Acked([]uint64{1})
	h.Write(wire.Op{ID: 6})
	assert.Equal(t, []uint64{2, 3, 6}, sentHints(t, h, 64))
	assert.Equal(t, HintCount{Written: 4, Replayed: 1, Lost: 2}, h.Counts())
}

// Nobody remembers older writes in a run without end, so their hints go as well.
func TestHints_AreForgottenWithTheWritesThemselves(t *testing.T) {
	h := newHints(1<<20, 10, make(chan struct{}, 1))
	for id := uint64(1); id <= 100; id++ {
		h.Write(wire.Op{ID: id})
		if id%20 == 0 {
			h.Acked([]uint64{id - 5})
		}
		require.LessOrEqual(t, h.Len(), 10)
		require.LessOrEqual(t, len(h.order), 10)
	}
	assert.Equal(t, HintCount{Written: 100, Replayed: 5, Forgotten: 86}, h.Counts())
	assert.Equal(t, []uint64{91, 92, 93, 94, 96, 97, 98, 99, 100}, sentHints(t, h, 64))
}

// A peer that does not respond must not be flooded with the same hints.
func TestHints_AtMostOneWindowIsInFlight(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(3 * hintWindow) {
		h.Write(wire.Op{ID: id + 1})
	}
	first := sentHints(t, h, wire.MaxBatch)
	assert.Len(t, first, hintWindow)
	assert.Empty(t, sentHints(t, h, wire.MaxBatch))
	<-h.ready
	h.Acked(first[:10])
	<-h.ready // the pump is woken
	assert.Len(t, sentHints(t, h, wire.MaxBatch), 10)
	h.Rewind()
	assert.Len(t, sentHints(t, h, wire.MaxBatch), hintWindow)
	assert.Equal(t, 3*hintWindow-10, h.Len())
}
