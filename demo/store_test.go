package main

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStore_TakesValuesUpToTheirLimit(t *testing.T) {
	for size, want := range map[int]error{maxValue - 1: nil, maxValue: nil, maxValue + 1: errTooLong} {
		assert.Equal(t, want, newStore(0).put(op{id: 1, value: strings.Repeat("x", size)}))
	}
	for size, want := range map[int]error{maxOp - 1: nil, maxOp: nil, maxOp + 1: errTooLarge} {
		assert.Equal(t, want, newStore(0).put(op{id: 1, key: strings.Repeat("x", size)}))
	}
}

func TestStore_KeepsTheNewestOnly(t *testing.T) {
	byID, byIndex := newStore(100), newStore(100)
	for first := uint64(1); first < 10_000; first += 50 {
		batch := make([]op, 50)
		for i := range batch {
			batch[i].id = first + uint64(i)
		}
		rand.Shuffle(len(batch), func(i, j int) { batch[i], batch[j] = batch[j], batch[i] })
		for _, o := range batch {
			if o.id%7 > 0 { // what never comes must not be waited for
				require.NoError(t, byID.put(o))
			}
		}
		byIndex.extend(batch)
		require.LessOrEqual(t, byID.len(), 100)
		require.LessOrEqual(t, byIndex.len(), 100)
	}
	assert.Equal(t, 100, byIndex.len())
	_, ok := byIndex.get(9901)
	assert.True(t, ok)
	require.NoError(t, byID.put(op{id: 5}), "it comes late and is already forgotten")
	_, ok = byID.get(5)
	assert.False(t, ok)
}

// What lies behind a gap must stay until the gap is filled, or the peer would lack
// it for good.
func TestStore_ForgetsNothingBehindAGap(t *testing.T) {
	s := newStore(10)
	for id := uint64(2); id <= 100; id++ {
		require.Zero(t, s.extend([]op{{id: id}}))
	}
	assert.Equal(t, 99, s.len())
	assert.EqualValues(t, 100, s.extend([]op{{id: 1}}))
	assert.Equal(t, 10, s.len())
}

func TestStore_SkipsWhatTheLogNoLongerHas(t *testing.T) {
	s := newStore(0)
	s.extend([]op{{id: 1}, {id: 2}, {id: 9}, {id: 11}, {id: 12}})
	assert.EqualValues(t, 12, s.skip(10), "11 and 12 follow")
	assert.Equal(t, 2, s.len())
	assert.EqualValues(t, 12, s.skip(5), "it never goes back")
	assert.EqualValues(t, 13, s.extend([]op{{id: 3}, {id: 13}}))
	assert.Equal(t, 3, s.len(), "3 is forgotten")
	assert.EqualValues(t, 1<<60, s.skip(1<<60), "in no time")
	assert.Zero(t, s.len())
}

func TestStore_ComparesWhatBothStillHave(t *testing.T) {
	a, b := newStore(0), newStore(3)
	for id := range uint64(10) {
		require.NoError(t, a.put(op{id: id + 1}))
		require.NoError(t, b.put(op{id: id + 1}))
	}
	compared := func() []int {
		missing, more := a.compare(b)
		return []int{missing, more}
	}
	assert.Equal(t, []int{0, 0}, compared())
	require.NoError(t, b.put(op{id: 9, value: "other"}))
	assert.Equal(t, []int{1, 0}, compared())
	delete(a.writes, 9)
	assert.Equal(t, []int{0, 1}, compared())
	delete(b.writes, 10)
	assert.Equal(t, []int{1, 1}, compared())
}

func TestAStoreAcksNothingBehindAGap(t *testing.T) {
	for range 200 {
		s := newStore(0)
		held := make(map[uint64]bool)
		for range 60 {
			id := 1 + rand.Uint64N(20)
			held[id] = true
			want := uint64(0)
			for held[want+1] {
				want++
			}
			require.Equal(t, want, s.extend([]op{{id: id}}))
		}
		require.Equal(t, len(held), s.len())
	}
}
