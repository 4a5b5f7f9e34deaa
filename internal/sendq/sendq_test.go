package sendq

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var onePeer = []uint64{1}

func take(q *Queue, n int) ([]any, Gap) { return q.Take(nil, Amount{Messages: n}) }

func TestQueue_StaysShortWhileMessagesComeAndGo(t *testing.T) {
	var qs Queues
	q, _ := qs.Open(1, Amount{Messages: 10})
	qs.Post(onePeer, Message{Value: "stays"})
	for range 1000 {
		qs.Recall(onePeer, qs.Post(onePeer, Message{Value: "fails"}))
		require.LessOrEqual(t, cap(q.items), 8)
	}
	for range 1000 {
		qs.Post(onePeer, Message{Value: "next"})
		batch, _ := take(q, 1)
		require.Len(t, batch, 1)
		require.LessOrEqual(t, cap(q.items), 8)
	}
}

func TestQueue_GapsCoverExactlyWhatItDidNotKeep(t *testing.T) {
	var qs Queues
	post := func(n int) {
		for range n {
			qs.Post(onePeer, Message{Value: qs.Last() + 1})
		}
	}
	post(3)
	q, gap := qs.Open(1, Amount{Messages: 2})
	assert.Equal(t, Gap{0, 3}, gap)
	post(2)
	batch, gap := take(q, 1)
	assert.Equal(t, []any{Seq(4)}, batch)
	assert.Zero(t, gap)

	post(5)
	batch, gap = take(q, 10)
	assert.Empty(t, batch)
	assert.Equal(t, Gap{4, 10}, gap)
	post(1)
	batch, _ = take(q, 10)
	assert.Equal(t, []any{Seq(11)}, batch)

	q.Close()
	assert.Nil(t, qs.byPeer)
}
