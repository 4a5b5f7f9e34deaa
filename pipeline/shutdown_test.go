package pipeline_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestShutdown_KeepsDialingForParkedRequests(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.onDial(refuse)
		b.start(pipeline.Options{})
		b.add(1)
		go func() { assert.NoError(b, b.list.Shutdown(b.Context())) }()
		sleep(time.Minute)
		b.onDial(accept)
		sleep(time.Second)
		b.conn().ack(1)
		require.True(b, b.hasReturned())
		assert.NoError(b, <-b.result)
		assert.NoError(b, b.ends.TakeOne(b).Err)
	})
}

func TestShutdown_EndsARunThatHasNothingToDrain(t *testing.T) {
	for name, connect := range map[string]func(context.Context) error{"dialing": hang, "backing off": refuse, "idle": accept} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, waitlist.Options{}, func(b *bench) {
				b.onDial(connect)
				b.start(pipeline.Options{})
				b.log.take()
				b.list.Close()
				require.True(b, b.hasReturned())
				assert.NoError(b, <-b.result)
				assert.Empty(b, b.log.take())

				assert.NoError(b, pipeline.Run(b.Context(), b.list, peer, b.dial, pipeline.Options{}))
				assert.Len(b, b.dialTimes(), 1)
			})
		})
	}
}

// behindAtShutdown returns a connection whose Send is blocked on the first of three writes, which have all succeeded.
func behindAtShutdown(b *bench) *conn {
	b.start(pipeline.Options{})
	c := b.conn()
	c.blocking.Store(true)
	for key := 1; key <= 3; key++ {
		b.add(key)
		b.list.Complete(key, nil)
	}
	require.NoError(b, b.list.Shutdown(b.Context()))
	return c
}

func TestShutdown_SlowerPeerGetsTheLastWrites(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		c := behindAtShutdown(b)
		sleep(timeout / 2)
		c.blocking.Store(false)
		c.sends <- nil
		require.Equal(b, []int{1, 2, 3}, c.messages())
		c.ack(1, 2)
		require.False(b, c.isClosed(), "the last write may still be in a buffer")
		c.ack(3)
		require.True(b, b.hasReturned())
		assert.NoError(b, <-b.result)
		assert.Empty(b, b.log.take())
	})
}

func TestShutdown_IsBoundedDespiteHeartbeats(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		c := behindAtShutdown(b)
		for range 3 {
			sleep(timeout / 4)
			c.ack()
		}
		c.requireStall(timeout / 4)
		assert.NoError(b, <-b.result)
		assert.Contains(b, b.log.take()[0], "after 10s, the peer may still lack 1 or more messages")
	})
}

func TestShutdown_DialsNoMoreOnceTheListIsDone(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		behindAtShutdown(b).fail(errReset)
		require.True(b, b.hasReturned())
		assert.NoError(b, <-b.result)
		assert.Len(b, b.dialTimes(), 1)
	})
}

func TestShutdown_RunReturnsOnlyOnceTheListIsDone(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		release := make(chan struct{})
		require.NoError(b, b.list.Add(1, waitlist.External(), func(waitlist.Outcome[int]) { <-release }))
		go b.list.Close()
		require.False(b, b.hasReturned())
		close(release)
		assert.NoError(b, <-b.result)
	})
}
