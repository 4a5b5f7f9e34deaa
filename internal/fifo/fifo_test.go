package fifo_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/fifo"
)

func TestQueue_KeepsItsOrderAcrossBlocks(t *testing.T) {
	var q fifo.Queue[int]
	var pool fifo.Pool[int]
	pushed, popped := 0, 0
	for _, n := range []int{1, 59, 60, 61, 200} {
		for _, left := range []int{n / 2, 1, 0} {
			for range n {
				item := q.Push(&pool)
				require.Zero(t, *item)
				pushed++
				*item = pushed
			}
			for ; pushed-popped > left; popped++ {
				var item int
				q.Pop(&pool, &item)
				require.Equal(t, popped+1, item)
			}
			want := pushed
			for item := range q.Backward {
				require.Equal(t, want, *item)
				want--
			}
			require.Equal(t, popped, want)
			require.Equal(t, left == 0, q.Empty())
		}
	}
	require.Zero(t, q)
}
