package recipes

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// The tests in grpcserver_test.go that call whoeverDials cover this recipe too.

func TestFollow_NewStreamReplacesAHalfOpenOneAtOnce(t *testing.T) {
	for name, size := range map[string]int{"blocked in Recv": 1, "blocked in Send": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			runGRPCCluster(t, grpcConfig{followersDial: true, stallTimeout: time.Hour}, func(t *testing.T, c *grpcCluster) {
				r := c.replicas[0]
				r.cut()
				wait := c.start(5, size)
				synctest.Wait()
				go r.follow(t.Context(), "0") // the follower has restarted
				wait()
				assert.EqualValues(t, 1, r.handlers.Load())
				assert.Contains(t, <-c.lines, errNewStream.Error())
			})
		})
	}
}

func TestFollow_StallMakesTheHandlerReturn(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true, writeTimeout: time.Minute, stallTimeout: time.Second}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		r.cut()
		wait := c.start(5, 1<<20)
		time.Sleep(2 * time.Second)
		assert.Zero(t, r.handlers.Load())
		wait() // the follower's keepalive makes it dial again
	})
}

func TestFollow_StreamThatWasNeverTakenIsReplacedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, r := newFollowerStreams(), new(grpcMember)
		r.link(t, startGRPCHost(t, func() *grpc.Server {
			server := newGRPCServer(0)
			replicapb.RegisterLeaderServer(server, leaderServer{identify: func(context.Context) (*followerStreams, error) { return f, nil }})
			return server
		}))
		ended := make(chan error, 2)
		for range 2 {
			go func() { ended <- r.follow(t.Context(), "") }()
			synctest.Wait()
		}
		assert.ErrorContains(t, <-ended, errNewStream.Error())

		c, err := f.dial(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.Send([]message{{id: 7, row: row{version: 1}}}))
		responses, err := c.Recv()
		require.NoError(t, err)
		assert.Equal(t, []response{{id: 7}}, responses)

		require.NoError(t, c.Close())
		assert.Equal(t, context.Canceled, c.Send([]message{{id: 8, row: row{version: 2}}}))
		assert.Equal(t, codes.Unavailable, status.Code(<-ended))
		assert.False(t, r.has(2))
	})
}

func TestFollow_ShutdownDeliversTheLastWritesAndLeavesNoHandler(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true, replicas: 3}, func(t *testing.T, c *grpcCluster) {
		slow := c.replicas[2]
		slow.latency.Store(int64(time.Millisecond))
		c.start(50, 1)
		require.NoError(t, c.writes.Shutdown(t.Context()))
		c.connections.Wait()
		assert.True(t, slow.has(50))
		assert.ErrorContains(t, slow.follow(t.Context(), "2"), "leader has shut down")
		assert.True(t, slow.host.stopsWithin(time.Second))
	})
}

func TestFollow_StrangerReplacesNoStream(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		assert.Equal(t, codes.PermissionDenied, status.Code(r.follow(t.Context(), "stranger")))
		assert.NoError(t, c.put(row{version: 1}))
		assert.EqualValues(t, 1, r.streams.Load())
	})
}
