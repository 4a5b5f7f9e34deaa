package pipeline_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestMaxInFlight_CutsBatchesAndSendsNoRequestThatFailedMeanwhile(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.add(1, 2, 3, 4)
		b.start(pipeline.Options{MaxInFlight: 3})
		b.add(5, 6, 7, 8)
		c := b.conn()
		require.Equal(b, []int{1, 2, 3}, c.messages())
		b.list.Fail(4, nil)
		b.list.Fail(6, nil)
		b.list.Complete(1, nil) // frees no room: the peer still has to work on it
		c.ack()
		require.Equal(b, []int{1, 2, 3}, c.messages())
		c.ack(1, 2)
		require.Equal(b, []int{1, 2, 3, 5, 7}, c.messages())
		c.deliver(frame{answered: 100})
		b.add(9, 10, 11)
		assert.Equal(b, []int{1, 2, 3, 5, 7, 8, 9, 10}, c.messages(), "too high a count earns no credit")
	})
}

func TestMaxInFlight_HeartbeatsDoNotKeepAHungHandler(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{MaxInFlight: 2})
		c := b.conn()
		beat := func(times int) {
			for ; times > 0 && !c.isClosed(); times-- {
				c.ack()
				sleep(timeout / 4)
			}
		}
		b.add(1)
		beat(20)
		require.False(b, c.isClosed())
		b.add(2)
		beat(5)
		require.True(b, c.isClosed())
		assert.Equal(b, []int{1, 2}, b.conn().messages())
	})
}

func TestMaxInFlight_ShutdownSendsWhatWaitsForRoom(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{MaxInFlight: 1})
		for key := 1; key <= 3; key++ {
			b.add(key)
			b.list.Complete(key, nil)
		}
		b.list.Close()
		for key := 1; key <= 3; key++ {
			require.False(b, b.hasReturned())
			require.Len(b, b.conn().messages(), key)
			b.conn().ack(key)
		}
		assert.True(b, b.hasReturned())
	})
}
