package pipeline

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/internal/congestion"
	"github.com/waitlist-go/waitlist/internal/kit"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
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
		require.Zero(t, w.traffic().Frames, "heartbeats count although it is full")

		w.received(2)
		require.Equal(t, 2, <-room)
		w.received(0)
		assert.EqualValues(t, 2, w.traffic().Frames)

		cancel()
		assert.False(t, w.awaitEmpty(ctx))
		w.received(100)
		assert.True(t, w.awaitEmpty(ctx))
		assert.Equal(t, 3, w.awaitRoom(ctx))
	})
}

func TestWindow_LimitStaysPositiveWhateverRecvCounts(t *testing.T) {
	random := rand.New(rand.NewPCG(kit.Seed(t), 0))
	counts := []int{math.MinInt, -1, 0, 1, 1, 2, 7, math.MaxInt}
	for _, deadline := range []time.Duration{1, time.Second, math.MaxInt64 - 1} {
		synctest.Test(t, func(t *testing.T) {
			control := congestion.New(deadline)
			w := newWindow(0, control)
			for range quick.FullOrShort(100_000, 3000) {
				switch step := random.IntN(100); {
				case step == 0:
					w = newWindow(0, control)
				case step == 1:
					w.queueTimedOut()
				case step < 50:
					w.beginSend(1 + random.IntN(4))
				default:
					w.received(counts[random.IntN(len(counts))])
				}
				time.Sleep(1 << random.IntN(32) >> 1)
				require.Positive(t, control.Limit())
			}
		})
	}
}
