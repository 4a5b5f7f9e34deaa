package pipeline_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func TestLog_EachLossAndRecoveryHasALine(t *testing.T) {
	named := waitlist.Options{Name: "writes", PeerName: func(waitlist.PeerID) string { return "fra" }}
	inBubble(t, named, func(b *bench) {
		b.start(pipeline.Options{})
		sleep(2 * time.Second)
		require.Empty(b, b.log.take())
		for range 3 {
			b.conn().fail(errReset)
			sleep(2 * time.Second)
			assert.Equal(b, []string{
				`level=WARN msg="pipeline: connection failed" list=writes peer=fra failures=1 err="receive: connection reset"`,
				`level=INFO msg="pipeline: reconnected" list=writes peer=fra failures=1`,
			}, b.log.take())
		}
	})
}

func TestLog_ConnectionThatHasBarelyLastedHasBothLines(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		for key := range 5 {
			b.add(key)
			sleep(1100 * time.Millisecond)
			b.conn().ack(key)
			b.conn().fail(errReset)
		}
		assert.Len(b, b.log.take(), 5+4)
	})
}

func TestLog_FrozenPeerRecoversOnlyWithAResponse(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{Timeout: 2 * time.Second})
		for key := range 12 { // each new connection is idle at first
			b.add(key)
			b.list.Complete(key, nil)
			sleep(5 * time.Second)
		}
		lines := b.log.take()
		assert.InDelta(b, 5, len(lines), 1)
		for _, line := range lines {
			assert.Regexp(b, `peer=7 .* err="no response for 2s"`, line)
		}

		b.add(100, 101)
		b.conn().ack(100)
		sleep(time.Second)
		assert.Contains(b, b.log.take()[0], "reconnected")
	})
}

func TestLog_FailedDrainIsNotLeftOut(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		b.conn().fail(errReset)
		sleep(time.Second / 10)
		b.add(1)
		b.list.Complete(1, nil)
		b.list.Close()
		b.conn().fail(errReset)
		assert.Len(b, b.log.take(), 2)
	})
}

func TestLog_GivesRecvsErrorIfSendSaysOnlyEOF(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		b.start(pipeline.Options{})
		c := b.conn()
		c.blocking.Store(true)
		b.add(1)
		c.sends <- fmt.Errorf("stream: %w", io.EOF)
		sleep(10 * time.Millisecond)
		require.NoError(b, c.ctx.Err(), "gRPC would replace the status by Canceled")
		c.fail(errReset)
		assert.Contains(b, b.log.take()[0], `err="receive: connection reset"`)

		sleep(5 * time.Second)
		b.conn().ack(1)
		sleep(5 * time.Second)
		c = b.conn()
		c.blocking.Store(true)
		b.add(2)
		c.sends <- io.EOF
		sleep(time.Second / 2)
		assert.True(b, c.isClosed(), "Recv has nothing to tell")
		assert.Contains(b, b.log.take()[1], `err="send: EOF"`)
	})
}

func TestLog_RunWaitsForTheHandlerAfterADialThatSucceedsTooLate(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		reader, fullPipe := io.Pipe()
		defer reader.Close()
		b.onDial(func(ctx context.Context) error { <-ctx.Done(); return nil })
		b.start(pipeline.Options{Logger: slog.New(slog.NewTextHandler(fullPipe, nil))})
		sleep(timeout)
		b.cancel(nil)
		assert.False(b, b.hasReturned())
	})
}

func TestLog_GoesToTheDefaultLogger(t *testing.T) {
	inBubble(t, waitlist.Options{}, func(b *bench) {
		defer slog.SetDefault(slog.Default())
		slog.SetDefault(slog.New(slog.NewTextHandler(&b.log, nil)))
		b.onDial(refuse)
		time.AfterFunc(time.Second, func() { b.list.Close() })
		require.NoError(b, pipeline.Run(b.Context(), b.list, peer, b.dial, pipeline.Options{}))
		assert.Contains(b, b.log.take()[0], `err="dial: connection refused"`)
	})
}
