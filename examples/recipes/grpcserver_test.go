package recipes

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

var grpcSeeds = flag.Int("grpcseeds", 2, "how many seeds the simulation on grpc-go runs")

func TestGRPC_RollingRestartFailsNoWrite(t *testing.T) {
	runGRPCCluster(t, grpcConfig{replicas: 3}, func(t *testing.T, c *grpcCluster) {
		c.underLoad(10*time.Millisecond, func() {
			for _, r := range c.replicas {
				time.Sleep(2 * time.Second) // for the node to find the previous one
				assert.True(t, r.host.stopsWithin(time.Second))
				time.Sleep(2 * time.Second)
				r.host.start()
			}
			time.Sleep(2 * time.Second)
		})
		for _, r := range c.replicas {
			assert.EqualValues(t, 2, r.streams.Load())
		}
	})
}

func TestGRPC_MaxConnectionAgeFailsNoWrite(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint("replicas=", replicas), func(t *testing.T) {
			whoeverDials(t, grpcConfig{replicas: replicas, maxAge: 2 * time.Second}, func(t *testing.T, c *grpcCluster) {
				c.underLoad(20*time.Millisecond, func() { time.Sleep(15 * time.Second) })
				for _, r := range c.replicas {
					assert.InDelta(t, 7, r.streams.Load(), 1)
				}
			})
		})
	}
}

// One replica at a time has a fault. A write outlasts a restart of the node's own server, which all followers notice.
func TestGRPC_SimulatedFaultsFailNoWrite(t *testing.T) {
	for seed := range uint64(*grpcSeeds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			config := grpcConfig{replicas: 3, writeTimeout: 5 * time.Second, stallTimeout: time.Second, maxAge: time.Minute}
			whoeverDials(t, config, func(t *testing.T, c *grpcCluster) {
				rng := rand.New(rand.NewPCG(seed, 0))
				c.underLoad(250*time.Millisecond, func() {
					for range 5 {
						r, lasts := c.replicas[rng.IntN(3)], time.Duration(rng.Int64N(int64(2*time.Second)))
						begin, end := r.randomFault(rng)
						begin()
						time.Sleep(lasts)
						end()
						time.Sleep(25 * time.Second) // a follower learns of a cut from its keepalive
					}
				})
			})
		})
	}
}

func (r *grpcMember) randomFault(rng *rand.Rand) (begin, end func()) {
	latency := r.latency.Load()
	faults := [][2]func(){
		{r.freeze, r.thaw},
		{r.freeze, r.acceptAgain},
		{r.host.server.Stop, r.host.start},
		{func() { stopGRPC(r.host.server, time.Second) }, r.host.start},
		{func() { r.starting.Store(true) }, func() { r.starting.Store(false) }},
		{func() { r.latency.Store(int64(5 * time.Second)) }, func() { r.latency.Store(latency) }},
	}
	fault := faults[rng.IntN(len(faults))]
	return fault[0], fault[1]
}

func TestGRPC_GracefulStopReturnsOnAnIdleStream(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		assert.True(t, c.replicas[0].host.stopsWithin(time.Second))
	})
}

func TestGRPC_GracefulStopReturnsAlthoughTheStoreHangs(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].latency.Store(int64(time.Hour))
		c.write(row{version: 1}, func(error) {})
		synctest.Wait()
		assert.True(t, c.replicas[0].host.stopsWithin(time.Second))
	})
}

func TestGRPC_HalfOpenClientDoesNotHoldUpGracefulStopForever(t *testing.T) {
	for _, maxAge := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint("maxAge=", maxAge), func(t *testing.T) {
			whoeverDials(t, grpcConfig{maxAge: maxAge, stallTimeout: time.Hour}, func(t *testing.T, c *grpcCluster) {
				c.replicas[0].cut()
				assert.True(t, c.replicas[0].host.stopsWithin(30*time.Second))
			})
		})
	}
}

// openPlainStream opens a stream as a client does that knows nothing of these recipes.
func (r *grpcMember) openPlainStream(t *testing.T) replicapb.Replica_ReplicateClient {
	client, err := grpc.NewClient(anyTarget, r.dialOptions...)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	stream, err := replicapb.NewReplicaClient(client).Replicate(t.Context())
	require.NoError(t, err)
	synctest.Wait()
	return stream
}

func TestGRPC_ClientThatIgnoresGoAwayIsCutOff(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		r.openPlainStream(t)
		start := time.Now()
		stopGRPC(r.host.server, 5*time.Second)
		assert.Equal(t, 5*time.Second, time.Since(start))
		assert.Zero(t, r.handlers.Load())
	})
}

func TestGRPC_ErrorTellsGoAwayFromABrokenSocket(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		errorAfter := func(stop func()) error {
			conn, err := dialGRPC(t.Context(), anyTarget, r.dialOptions...)
			require.NoError(t, err)
			defer conn.Close()
			synctest.Wait()
			stop()
			time.Sleep(time.Second)
			_, err = conn.Recv()
			return err
		}
		// gRPC's own error comes first if it closes the socket before it cancels the stream.
		assert.Regexp(t, errGoAway.Error()+"|received prior goaway", errorAfter(r.host.server.GracefulStop))
		r.host.start()
		assert.ErrorContains(t, errorAfter(r.host.server.Stop), "error reading from server")
		_, err := dialGRPC(t.Context(), anyTarget, r.dialOptions...)
		assert.Equal(t, codes.Unavailable, status.Code(err))
	})
}

func TestGRPC_FrozenPeerThatAcceptsConnectionsIsNotReady(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		require.NoError(t, pipeline.ConnErr(c.writes, c.peers[0]))
		c.replicas[0].freeze()
		time.Sleep(30 * time.Second)
		for range 60 {
			require.Error(t, pipeline.ConnErr(c.writes, c.peers[0]))
			time.Sleep(time.Second)
		}
		c.replicas[0].acceptAgain()
		time.Sleep(30 * time.Second)
		assert.NoError(t, pipeline.ConnErr(c.writes, c.peers[0]))
	})
}

func TestGRPC_DeadSocketWithFullWindowsDoesNotDelayTheRedial(t *testing.T) {
	windows := []grpc.ServerOption{grpc.InitialWindowSize(16 << 20), grpc.InitialConnWindowSize(16 << 20)}
	config := grpcConfig{writeTimeout: time.Minute, stallTimeout: time.Second, serverOptions: windows}
	runGRPCCluster(t, config, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].cut()
		start := time.Now()
		c.start(20, 1<<20)()
		assert.Less(t, time.Since(start), 3*config.stallTimeout/2)
	})
}

func TestGRPC_PeerThatGoesQuietOnAnIdleStreamIsNoticed(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 1, r.streams.Load(), "a healthy stream stays")
		r.cut()
		time.Sleep(30 * time.Second)
		assert.EqualValues(t, 2, r.streams.Load())
		assert.EqualValues(t, 1, r.handlers.Load())
		assert.NoError(t, c.put(row{version: 1}))
	})
}

func TestGRPC_BadWriteIsNackedAndHarmsNoOther(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		bad := make(chan error, 1)
		c.write(row{key: "bad", version: 1}, func(err error) { bad <- err })
		c.start(10, 1)()
		assert.EqualError(t, <-bad, "replica could not store the write")
		assert.Equal(t, errConflict, c.put(row{}))
		assert.NoError(t, c.put(row{"k", "\xff", 1}), "a duplicate gets a response too")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, c.replicas[0].streams.Load())
	})
}

func TestGRPC_WriteToAStartingReplicaIsSentAgain(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].starting.Store(true)
		wait := c.start(10, 1)
		time.Sleep(200 * time.Millisecond)
		c.replicas[0].starting.Store(false)
		wait()
	})
}

// endingStream still sends after its context has ended, as the stream of a client does for a moment.
type endingStream struct {
	ctx  context.Context
	sent []*replicapb.Responses
}

func (s *endingStream) Context() context.Context { return s.ctx }

func (s *endingStream) Recv() (*replicapb.Writes, error) {
	return &replicapb.Writes{Writes: []*replicapb.Write{{Id: 1}}}, s.ctx.Err()
}

func (s *endingStream) Send(frame *replicapb.Responses) error {
	s.sent = append(s.sent, frame)
	return nil
}

func TestGRPC_WriteThatTheEndOfItsStreamInterruptsIsNotNacked(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stream := &endingStream{ctx: ctx}
	assert.Error(t, serveWrites(stream, func(ctx context.Context, _ row) error {
		cancel()
		return ctx.Err()
	}))
	assert.Empty(t, stream.sent)
}

func TestGRPC_LongBatchIsNoStall(t *testing.T) {
	whoeverDials(t, grpcConfig{writeTimeout: time.Hour, stallTimeout: time.Second}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].latency.Store(int64(time.Second / 2))
		c.start(50, 1)()
		assert.EqualValues(t, 1, c.replicas[0].streams.Load())
	})
}

func TestGRPC_ServerLimitsAFrame(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		stream := c.replicas[0].openPlainStream(t)
		write := &replicapb.Write{Version: 1, Value: []byte(strings.Repeat("x", maxFrameSize))}
		require.NoError(t, stream.Send(&replicapb.Writes{Writes: []*replicapb.Write{write}}))
		_, err := stream.Recv()
		assert.Equal(t, codes.ResourceExhausted, status.Code(err))
	})
}

func TestGRPC_ServerRespondsToAllBeforeItEndsAHalfClosedStream(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		stream := c.replicas[0].openPlainStream(t)
		require.NoError(t, stream.Send(&replicapb.Writes{Writes: []*replicapb.Write{{Id: 7, Version: 1}}}))
		require.NoError(t, stream.CloseSend())
		frame, err := stream.Recv()
		require.NoError(t, err)
		assert.EqualValues(t, 7, frame.GetResponses()[0].GetId())
		_, err = stream.Recv()
		assert.Equal(t, io.EOF, err)
	})
}
