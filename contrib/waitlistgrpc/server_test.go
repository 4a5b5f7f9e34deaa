package waitlistgrpc_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
)

func TestServerOptions_IdleStreamStays(t *testing.T) {
	for name, opts := range map[string][]grpc.ServerOption{
		"both ends ping":        nil,
		"only the client pings": {grpc.KeepaliveParams(keepalive.ServerParameters{})},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				stream := startHost(t, echo, opts...).open(t)
				time.Sleep(10 * time.Minute)
				requireEcho(t, stream)
			})
		})
	}
}

func TestServerOptions_WithoutThemAnIdleStreamIsDropped(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		took, err := awaitEnd(startPlainHost(t, echo).open(t))
		assert.Equal(t, codes.Unavailable, status.Code(err))
		assert.Less(t, took, time.Minute)
	})
}

func TestServerOptions_QuietClientIsDroppedUnlessALaterOptionReplacesOurs(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ours := startHost(t, echo)
		replaced := startHost(t, echo, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: time.Hour}))
		for _, h := range []*host{ours, replaced} {
			h.open(t)
			h.FreezeExisting()
		}
		time.Sleep(30 * time.Second)
		assert.Zero(t, ours.handlers.Load())
		assert.EqualValues(t, 1, replaced.handlers.Load())
	})
}

// connectSilently opens a connection that never begins its handshake.
func (h *host) connectSilently(t *testing.T) {
	conn, err := h.front.Dial()
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	synctest.Wait()
}

func TestServerOptions_BoundTheHandshake(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		h.connectSilently(t)
		_, err := h.shutdown(15 * time.Second)
		assert.NoError(t, err)
	})
}

func TestShutdown_ClientThatSendsNothingDoesNotDelayItBeyondItsDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, h := range []*host{startHost(t, echo), startPlainHost(t, echo)} {
			h.open(t)
			h.connectSilently(t)
			took, err := h.shutdown(5 * time.Second)
			assert.ErrorIs(t, err, context.DeadlineExceeded)
			assert.Equal(t, 5*time.Second, took)

			_, err = h.shutdown(time.Hour)
			assert.NoError(t, err)
			assert.Zero(t, h.handlers.Load())
		}
	})
}

func TestShutdown_IdleStreamDoesNotHoldItUp(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		h.open(t)
		_, err := h.shutdown(time.Second)
		assert.NoError(t, err)
		assert.Zero(t, h.handlers.Load())
	})
}

func TestShutdown_HalfOpenClientDoesNotHoldItUpForever(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		h.open(t)
		h.FreezeExisting()
		_, err := h.shutdown(30 * time.Second)
		assert.NoError(t, err)
	})
}

func TestShutdown_CutsOffAClientThatIgnoresGoAway(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		conn, err := grpc.NewClient(inMemory, h.route()...)
		require.NoError(t, err)
		defer conn.Close()
		stream, err := pb.NewTestServiceClient(conn).FullDuplexCall(t.Context())
		require.NoError(t, err)
		requireEcho(t, stream)

		took, err := h.shutdown(5 * time.Second)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, 5*time.Second, took)
		synctest.Wait()
		assert.Zero(t, h.handlers.Load())
	})
}

func TestShutdown_ReturnsNilOnlyAfterAHandlerThatIgnoresItsContext(t *testing.T) {
	for _, wait := range []bool{false, true} {
		inBubble(t, func(t *testing.T) {
			release := make(chan struct{})
			finish := func() { release <- struct{}{} }
			stubborn := func(serverStream) error { <-release; return nil }

			h := startHost(t, stubborn, grpc.WaitForHandlers(wait))
			h.open(t)
			time.AfterFunc(time.Minute, finish)
			took, err := h.shutdown(time.Hour)
			assert.NoError(t, err)
			assert.Equal(t, time.Minute, took)

			h = startHost(t, stubborn, grpc.WaitForHandlers(wait))
			h.open(t)
			took, err = h.shutdown(time.Second)
			assert.ErrorIs(t, err, context.DeadlineExceeded)
			assert.Equal(t, time.Second, took)

			// grpc-go 1.84 now blocks on a mutex until the handler returns, which stops virtual
			// time.
			go finish()
			_, err = h.shutdown(time.Hour)
			assert.NoError(t, err)
			assert.Zero(t, h.handlers.Load())
		})
	}
}
