package pipeline

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWindow_HasTheRoomThatResponsesFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w, room := newWindow(3, nil), make(chan int, 1)
		require.Equal(t, 3, w.awaitRoom(ctx))
		w.beginSend(3)
		go func() { room <- w.awaitRoom(ctx) }()
		w.received(0)
		w.received(-1)
		synctest.Wait()
		require.Empty(t, room)
		require.Zero(t, w.traffic().frames, "heartbeats count although it is full")

		w.received(2)
		require.Equal(t, 2, <-room)
		w.received(0)
		assert.EqualValues(t, 2, w.traffic().frames)

		cancel()
		assert.False(t, w.awaitEmpty(ctx))
		w.received(100)
		assert.True(t, w.awaitEmpty(ctx))
		assert.Equal(t, 3, w.awaitRoom(ctx))
	})
}
