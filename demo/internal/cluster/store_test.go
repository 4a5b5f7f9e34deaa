package cluster

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/demo/internal/wire"
)

func TestStore_TakesValuesUpToTheirLimit(t *testing.T) {
	for size, want := range map[int]error{MaxValue - 1: nil, MaxValue: nil, MaxValue + 1: ErrTooLong} {
		assert.Equal(t, want, NewStore(0).Put(wire.Op{ID: 1, Value: strings.Repeat("x", size)}))
	}
	for size, want := range map[int]error{wire.MaxOp - 1: nil, wire.MaxOp: nil, wire.MaxOp + 1: errTooLarge} {
		assert.Equal(t, want, NewStore(0).Put(wire.Op{ID: 1, Key: strings.Repeat("x", size)}))
	}
}

func TestStore_KeepsTheNewestOnly(t *testing.T) {
	byID, byIndex := NewStore(100), NewStore(100)
	for first := uint64(1); first < 10_000; first += 50 {
		batch := make([]wire.Op, 50)
		for i := range batch {
			batch[i].ID = first + uint64(i)
		}
		rand.Shuffle(len(batch), func(i, j int) { batch[i], batch[j] = batch[j], batch[i] })
		for _, o := range batch {
			if o.ID%7 > 0 { // what never comes must not be waited for
				require.NoError(t, byID.Put(o))
			}
		}
		byIndex.Extend(batch)
		require.LessOrEqual(t, byID.Len(), 100)
		require.LessOrEqual(t, byIndex.Len(), 100)
	}
	assert.Equal(t, 100, byIndex.Len())
	_, ok := byIndex.Get(9901)
	assert.True(t, ok)
	require.NoError(t, byID.Put(wire.Op{ID: 5}), "it comes late and is already forgotten")
	_, ok = byID.Get(5)
	assert.False(t, ok)
}

// What lies behind a gap must stay until the gap is filled, or the peer would lack
// it for good.
func TestStore_ForgetsNothingBehindAGap(t *testing.T) {
	s := NewStore(10)
	for id := uint64(2); id <= 100; id++ {
		require.Zero(t, s.Extend([]wire.Op{{ID: id}}))
	}
	assert.Equal(t, 99, s.Len())
	assert.EqualValues(t, 100, s.Extend([]wire.Op{{ID: 1}}))
	assert.Equal(t, 10, s.Len())
}

func TestStore_SkipsWhatTheLogNoLongerHas(t *testing.T) {
	s := NewStore(0)
	s.Extend([]wire.Op{{ID: 1}, {ID: 2}, {ID: 9}, {ID: 11}, {ID: 12}})
	assert.EqualValues(t, 12, s.Skip(10), "11 and 12 follow")
	assert.Equal(t, 2, s.Len())
	assert.EqualValues(t, 12, s.Skip(5), "it never goes back")
	assert.EqualValues(t, 13, s.Extend([]wire.Op{{ID: 3}, {ID: 13}}))
	assert.Equal(t, 3, s.Len(), "3 is forgotten")
	assert.EqualValues(t, uint64(1<<60), s.Skip(1<<60), "in no time")
	assert.Zero(t, s.Len())
}

func TestStore_ComparesWhatBothStillHave(t *testing.T) {
	a, b := NewStore(0), NewStore(3)
	for id := range uint64(10) {
		require.NoError(t, a.Put(wire.Op{ID: id + 1}))
		require.NoError(t, b.Put(wire.Op{ID: id + 1}))
	}
	compared := func() []int {
		missing, more := a.Compare(b)
		return []int{missing, more}
	}
	assert.Equal(t, []int{0, 0}, compared())
	require.NoError(t, b.Put(wire.Op{ID: 9, Value: "other"}))
	assert.Equal(t, []int{1, 0}, compared())
	delete(a.writes, 9)
	assert.Equal(t, []int{0, 1}, compared())
	delete(b.writes, 10)
	assert.Equal(t, []int{1, 1}, compared())
}

func TestAStoreAcksNothingBehindAGap(t *testing.T) {
	for range 200 {
		s := NewStore(0)
		held := make(map[uint64]bool)
		for range 60 {
			id := 1 + rand.Uint64N(20)
			held[id] = true
			want := uint64(0)
			for held[want+1] {
				want++
			}
			require.Equal(t, want, s.Extend([]wire.Op{{ID: id}}))
		}
		require.Equal(t, len(held), s.Len())
	}
}
