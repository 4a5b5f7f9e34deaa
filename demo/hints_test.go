package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// sentHints takes all frames that the hints have for a connection and returns the
// ids in them.
func sentHints(t *testing.T, h *hints, batch int) (ids []uint64) {
	t.Helper()
	for {
		frame := h.next(nil, batch)
		if len(frame) == 0 {
			return ids
		}
		require.EqualValues(t, kindHint, frame[4])
		ops, err := decodeOps(frame[5:])
		require.NoError(t, err)
		require.LessOrEqual(t, len(ops), batch)
		for _, o := range ops {
			ids = append(ids, o.id)
		}
	}
}

func TestHints_AreSentUntilTheyAreAcked(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.write(op{id: id + 1})
	}
	assert.Equal(t, []uint64{1, 2, 3, 4, 5}, sentHints(t, h, 2))
	assert.Empty(t, sentHints(t, h, 2), "each is sent once")
	h.acked([]uint64{2, 1, 4, 4, 99})
	h.repair()
	assert.Empty(t, sentHints(t, h, 2), "acks come in, so the others may be on their way")
	h.repair()
	assert.Equal(t, []uint64{3, 5}, sentHints(t, h, 2), "no ack came for a whole interval")
	h.write(op{id: 6})
	h.rewind()
	assert.Equal(t, []uint64{3, 5, 6}, sentHints(t, h, 64), "all again over a new connection")
	h.acked([]uint64{3, 5, 6})
	h.rewind()
	assert.Empty(t, sentHints(t, h, 64))
	assert.Zero(t, h.left())
	assert.Zero(t, h.bytes)
	assert.Empty(t, h.order)
	assert.Equal(t, hintCount{written: 6, replayed: 6}, h.counts())
}

func TestHints_AreBoundedInBytesAndWhatIsLostIsCounted(t *testing.T) {
	one := op{}.weight()
	h := newHints(3*one, 0, make(chan struct{}, 1))
	for id := range uint64(5) {
		h.write(op{id: id + 1})
	}
	assert.Equal(t, hintCount{written: 3, lost: 2}, h.counts())
	h.acked([]uint64{1})
	h.write(op{id: 6})
	assert.Equal(t, []uint64{2, 3, 6}, sentHints(t, h, 64))
	assert.Equal(t, hintCount{written: 4, replayed: 1, lost: 2}, h.counts())
}

// Nobody remembers older writes in a run without end, so their hints go as well.
func TestHints_AreForgottenWithTheWritesThemselves(t *testing.T) {
	h := newHints(1<<20, 10, make(chan struct{}, 1))
	for id := uint64(1); id <= 100; id++ {
		h.write(op{id: id})
		if id%20 == 0 {
			h.acked([]uint64{id - 5})
		}
		require.LessOrEqual(t, h.left(), 10)
		require.LessOrEqual(t, len(h.order), 10)
	}
	assert.Equal(t, hintCount{written: 100, replayed: 5, forgotten: 86}, h.counts())
	assert.Equal(t, []uint64{91, 92, 93, 94, 96, 97, 98, 99, 100}, sentHints(t, h, 64))
}

// A peer that does not answer must not be flooded with the same hints.
func TestHints_NoMoreThanAWindowIsOnTheWay(t *testing.T) {
	h := newHints(1<<20, 0, make(chan struct{}, 1))
	for id := range uint64(3 * hintWindow) {
		h.write(op{id: id + 1})
	}
	first := sentHints(t, h, maxBatch)
	assert.Len(t, first, hintWindow)
	assert.Empty(t, sentHints(t, h, maxBatch))
	<-h.ready
	h.acked(first[:10])
	<-h.ready // the pump is woken
	assert.Len(t, sentHints(t, h, maxBatch), 10)
	h.rewind()
	assert.Len(t, sentHints(t, h, maxBatch), hintWindow)
	assert.Equal(t, 3*hintWindow-10, h.left())
}
