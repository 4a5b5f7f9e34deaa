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

	"github.com/waitlist-go/waitlist"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

// The tests in grpcnode_test.go that call whoeverDials cover this recipe too.

func TestFollow_RecoversFromACallOfTheStorageThatHangsUntilItsContextEnds(t *testing.T) {
	whoeverDials(t, grpcConfig{writeTimeout: time.Minute, stallTimeout: 10 * time.Second}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		r.latency.Store(int64(time.Hour))
		start := time.Now()
		wait := c.burst(5, 256<<10) // the follower's flow control holds up the leader's status too
		r.latency.Store(0)
		wait()
		assert.Less(t, time.Since(start), 15*time.Second)
		assert.EqualValues(t, 2, r.streams.Load())
	})
}

func TestFollow_NewStreamReplacesAHalfOpenOneAtOnce(t *testing.T) {
	for name, size := range map[string]int{"blocked in Recv": 1, "blocked in Send": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			runGRPCCluster(t, grpcConfig{followersDial: true, stallTimeout: time.Hour}, func(t *testing.T, c *grpcCluster) {
				r := c.replicas[0]
				r.Cut()
				wait := c.burst(5, size)
				go r.follow(t.Context(), "a", time.Hour) // the follower has restarted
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
		r.Cut()
		wait := c.burst(5, 1<<20)
		time.Sleep(2 * time.Second)
		assert.Zero(t, r.handlers.Load())
		wait() // the follower's keepalive makes it dial again
	})
}

// startLeaderOfOne starts a leaderServer without a node, and returns its only follower.
func startLeaderOfOne(t *testing.T) (*followerStreams, *grpcMember) {
	f, r := newFollowerStreams(), &grpcMember{slowStorage: newSlowStorage("a")}
	r.link(t, startGRPCHost(t, func() *grpc.Server {
		server := grpcConfig{}.newServer()
		pb.RegisterLeaderServer(server, leaderServer{identify: func(context.Context) (*followerStreams, error) { return f, nil }})
		return server
	}))
	return f, r
}

func TestFollow_StreamThatWasNeverTakenIsReplacedToo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, r := startLeaderOfOne(t)
		ended := make(chan error, 2)
		for range 2 {
			go func() { ended <- r.follow(t.Context(), "", time.Hour) }()
			synctest.Wait()
		}
		assert.ErrorContains(t, <-ended, errNewStream.Error())

		stream, hangUp, err := f.open(t.Context())
		require.NoError(t, err)
		_, err = stream.Recv()
		require.NoError(t, err, "the greeting")
		require.NoError(t, hangUp())
		assert.Equal(t, context.Canceled, stream.Send(&pb.Requests{Requests: []*pb.Request{{Row: &pb.Row{Version: 1}}}}))
		assert.Equal(t, codes.Unavailable, status.Code(<-ended))
		assert.False(t, r.versions.has(1))
	})
}

func TestFollow_FollowerWhoseCheckHangsHoldsUpNeitherSide(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, r := startLeaderOfOne(t)
		r.latency.Store(int64(time.Hour))
		ended := make(chan error, 1)
		go func() { ended <- r.follow(t.Context(), "", time.Minute) }()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		stream, _, err := f.open(ctx)
		require.NoError(t, err)
		_, err = stream.Recv()
		assert.Equal(t, context.DeadlineExceeded, err)
		assert.Equal(t, codes.Unavailable, status.Code(<-ended))

		// Now no node takes the stream, so only the follower can end it.
		assert.Equal(t, errFollowerStalled, r.follow(t.Context(), "", time.Minute))
	})
}

func TestFollow_FollowersThatDialAfterTheShutdownDoNotHoldUpTheServer(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true, replicas: 3}, func(t *testing.T, c *grpcCluster) {
		require.NoError(t, c.peers.Shutdown(t.Context()))
		r := c.replicas[2]
		assert.ErrorContains(t, r.follow(t.Context(), "c", time.Hour), "leader has shut down")
		assert.True(t, r.host.stopsWithin(time.Second))
	})
}

func TestFollow_StrangerIsToldWhyAndReplacesNoStream(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		r.latency.Store(int64(time.Millisecond)) // the stream has ended before the greeting is sent
		assert.Equal(t, codes.PermissionDenied, status.Code(r.follow(t.Context(), "stranger", time.Hour)))
		assert.NoError(t, c.put("k", 1))
		assert.EqualValues(t, 1, r.streams.Load())
	})
}

func TestFollow_FollowerOnTheStorageOfAnotherIsToldBothNames(t *testing.T) {
	runGRPCCluster(t, grpcConfig{followersDial: true, replicas: 2}, func(t *testing.T, c *grpcCluster) {
		c.replicas[1].Freeze()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		assert.ErrorContains(t, c.replicas[0].follow(ctx, "b", time.Hour), foundAForB)
		synctest.Wait()
		assert.ErrorContains(t, c.ready(), foundAForB)
		assert.ErrorIs(t, c.put("k", 1), waitlist.ErrTimeout)
	})
}

func TestFollow_LeaderThatTakesAStreamLateStillLearnsThatTheDiskHasFailed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, r := startLeaderOfOne(t)
		r.broken.Store(true)
		ended := make(chan error, 1)
		go func() { ended <- r.follow(t.Context(), "", time.Minute) }()
		time.Sleep(time.Second) // the leader's backoff
		require.Empty(t, ended)
		stream, hangUp, err := f.open(t.Context())
		require.NoError(t, err)
		_, err = receiveFrame(stream)
		assert.ErrorContains(t, err, errOutage.Error())
		require.NoError(t, hangUp())
		assert.Equal(t, errOutage, <-ended)
	})
}
