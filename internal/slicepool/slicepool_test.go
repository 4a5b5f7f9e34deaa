package slicepool_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/slicepool"
)

func TestResize_LeaksNothingOfAnEarlierUse(t *testing.T) {
	var p slicepool.Pool[int]
	var s []int
	rng := rand.New(rand.NewPCG(1, 2))
	for step := range 1000 {
		p.Put(slices.Repeat([]int{-1}, rng.IntN(40))) // of any capacity
		want := make([]int, rng.IntN(40))
		copy(want, s)
		s = p.Resize(s, len(want))
		require.Equal(t, want, s)
		require.LessOrEqual(t, cap(s), max(1, 2*len(s)-1))
		for i := range s {
			s[i] = step
		}
	}
}
