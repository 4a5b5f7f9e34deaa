package pipeline_test

import (
	"bytes"
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestStall_FrozenPeerIsDialedAgain(t *testing.T) {
	for _, d := range []time.Duration{100 * time.Millisecond, timeout, time.Hour} {
		inBubble(t, waitlist.Options{}, func(b *bench) {
			b.start(pipeline.Options{Timeout: d})
			sleep(3*d + d/3)
			b.add(1)
			b.conn().requireStall(d)
			sleep(50 * time.Millisecond)
			assert.Len(b, b.dialTimes(), 2)
			assert.Equal(b, []int{1}, b.conn().messages())
		})
	}
}

func TestStall_MoreMessagesDoNotHideIt(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		c := b.conn()
		for key := range 12 {
			b.add(key)
			sleep(timeout / 10)
		}
		assert.True(b, c.isClosed())
	})
}

func TestStall_IsNotReportedWithHeartbeatsOrOnAnIdleConnection(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		b.add(1)
		for range 10 {
			sleep(timeout - 1)
			b.conn().ack()
		}
		b.conn().ack(1)
		sleep(time.Hour)
		assert.Len(b, b.dialTimes(), 1)
		assert.Empty(b, b.log.take())
	})
}

func TestStall_ResponseBeforeSendReturnsCounts(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		c := b.conn()
		c.blocking.Store(true)
		b.add(1)
		c.ack(1)
		c.sends <- nil
		sleep(time.Hour)
		assert.False(b, c.isClosed())
	})
}

func TestStall_IsStillDetectedAfterAWrongResponseCount(t *testing.T) {
	for _, count := range []int{math.MinInt, -1, 0, 2, math.MaxInt} {
		inBubble(t, waitlist.Options{}, func(b *bench) {
			b.start(pipeline.Options{})
			b.add(1)
			b.conn().deliver(frame{acks: []int{1}, answered: count})
			b.add(2)
			b.conn().requireStall(timeout)
			sleep(time.Second)
			b.conn().ack(b.conn().messages()...)
			require.EqualValues(b, 2, b.list.Stats().Reached)
		})
	}
}

func TestStall_WrongCountHidesNoBlockedSend(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		b.conn().blocking.Store(true)
		b.add(1)
		b.conn().deliver(frame{answered: 100})
		b.conn().requireStall(timeout)
	})
}

func TestStall_ExtremeTimeoutsWork(t *testing.T) {
	for d, closes := range map[time.Duration]bool{1: true, waitlist.Forever: false} {
		inBubble(t, waitlist.Options{}, func(b *bench) {
			b.start(pipeline.Options{Timeout: d})
			c := b.conn()
			b.add(1)
			sleep(time.Minute)
			assert.Equal(b, closes, c.isClosed())
		})
	}
}

func TestStall_IsNotCausedByANegativeResponseCount(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		b.conn().deliver(frame{answered: -1})
		sleep(time.Minute)
		assert.Len(b, b.dialTimes(), 1)
	})
}

// pauser blocks at the line about a recovery.
type pauser chan struct{}

func (p pauser) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("level=INFO")) {
		<-p
	}
	return len(line), nil
}

// A bubble cannot pause the process. But the goroutine that watches for stalls also logs a recovery, so a logger can pause that.
func TestStall_PauseOfThisProcessIsNotHeldAgainstThePeer(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		resume := make(pauser)
		b.start(pipeline.Options{Logger: slog.New(slog.NewTextHandler(resume, nil))})
		b.conn().fail(errReset)
		b.add(1, 2)
		sleep(time.Second / 2)
		b.conn().ack(1)
		sleep(time.Hour)
		close(resume)
		sleep(timeout * 3 / 4)
		require.Equal(b, 2, len(b.dialTimes()))
		sleep(timeout / 2)
		assert.Equal(b, 3, len(b.dialTimes()))
	})
}
