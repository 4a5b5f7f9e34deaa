package recipes

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

// These tests run node on grpc-go. Those of Dial, ServerOptions and Shutdown are in waitlistgrpc.

var grpcSeeds = flag.Int("grpcseeds", 2, "how many seeds the simulation on grpc-go runs")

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
		{r.Freeze, r.Thaw},
		{r.Freeze, r.Cut},
		{r.host.server.Stop, r.host.start},
		{func() { r.host.stopsWithin(time.Second) }, r.host.start},
		{func() { r.broken.Store(true) }, func() { r.broken.Store(false) }},
		{func() { r.latency.Store(int64(5 * time.Second)) }, func() { r.latency.Store(latency) }},
	}
	fault := faults[rng.IntN(len(faults))]
	return fault[0], fault[1]
}

func TestGRPC_ReconnectsFailNoWriteButCostAHealthyPeerSome(t *testing.T) {
	whoeverDials(t, grpcConfig{local: true, replicas: 2, maxAge: 2 * time.Second}, func(t *testing.T, c *grpcCluster) {
		written := c.underLoad(10*time.Millisecond, func() { time.Sleep(9 * time.Second) })
		time.Sleep(time.Second)
		fewest := 3
		for version := range written {
			fewest = min(fewest, c.copies(version+1))
		}
		assert.Equal(t, 2, fewest)
	})
}

func TestGRPC_StopDrainsASlowerPeerButDoesNotRestoreWritesThatItHasMissed(t *testing.T) {
	for writes, complete := range map[int]bool{25: true, 200: false} {
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			whoeverDials(t, grpcConfig{local: true, replicas: 2}, func(t *testing.T, c *grpcCluster) {
				slower := c.replicas[1]
				slower.latency.Store(int64(50 * time.Millisecond)) // 40 writes in one MaxQueueTime
				c.burst(writes, 1)()
				require.NoError(t, c.stop(c.replicas[0].host.server, time.Second))
				stored := 0
				for version := range uint64(writes) {
					assert.GreaterOrEqual(t, c.copies(version+1), 2)
					if slower.versions.has(version + 1) {
						stored++
					}
				}
				assert.Equal(t, complete, stored == writes, "the slower peer has %d writes", stored)
			})
		})
	}
}

func TestGRPC_FrozenPeerDoesNotUseUpTheGraceOfTheServer(t *testing.T) {
	runGRPCCluster(t, grpcConfig{replicas: 3}, func(t *testing.T, c *grpcCluster) {
		c.replicas[2].Freeze()
		c.burst(10, 1)()
		start := time.Now()
		err := c.stop(c.replicas[0].host.server, time.Second)
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.NotContains(t, err.Error(), "waitlistgrpc")
		assert.Less(t, time.Since(start), 2*time.Second)
	})
}

func TestGRPC_ServerStopsAlthoughTheStorageHangs(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].latency.Store(int64(time.Hour))
		require.ErrorIs(t, c.put("k", 1), waitlist.ErrTimeout)
		assert.True(t, c.replicas[0].host.stopsWithin(time.Second))
	})
}

func TestGRPC_NodeWhosePeersDisksStallIsNotReady(t *testing.T) {
	whoeverDials(t, grpcConfig{local: true, replicas: 2}, func(t *testing.T, c *grpcCluster) {
		setLatency := func(d time.Duration) {
			for _, r := range c.replicas {
				r.latency.Store(int64(d))
			}
		}
		require.NoError(t, c.ready())
		setLatency(time.Hour)
		for range 12 { // a peer is silent after about 10 seconds
			require.Error(t, c.put("k", 1))
		}
		for probe := range 120 { // it gets no traffic now, and still must not flap
			require.ErrorIs(t, c.ready(), waitlist.ErrUnreachable, "probe %d", probe)
			time.Sleep(time.Second / 2)
		}
		setLatency(0)
		time.Sleep(15 * time.Second)
		assert.NoError(t, c.ready())
		assert.NoError(t, c.put("k", 2))
	})
}

func TestGRPC_LocalReplicaWhoseCheckFailsDoesNotCountAsReady(t *testing.T) {
	runGRPCCluster(t, grpcConfig{local: true}, func(t *testing.T, c *grpcCluster) {
		c.local.broken.Store(true)
		require.Error(t, c.put("k", 1))
		for range 20 {
			require.ErrorIs(t, c.ready(), errOutage)
			time.Sleep(time.Second / 2)
		}
	})
}

func TestGRPC_FrozenPeerThatAcceptsConnectionsIsNotReady(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		r := c.replicas[0]
		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 1, r.streams.Load(), "an idle stream stays")
		require.NoError(t, c.ready())
		r.Freeze()
		time.Sleep(30 * time.Second)
		for range 60 {
			require.Error(t, c.ready())
			time.Sleep(time.Second)
		}
		r.Cut()
		time.Sleep(30 * time.Second)
		assert.NoError(t, c.ready())
		assert.EqualValues(t, 1, r.handlers.Load())
	})
}

func TestGRPC_BadWriteIsNackedAndHarmsNeitherOthersNorReadiness(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		err := c.put("bad", 1)
		assert.ErrorContains(t, err, "replica a: rpc error: code = Unknown desc = invalid key")
		assert.Equal(t, codes.Unavailable, status.Code(waitlistgrpc.Status(err)))
		assert.ErrorIs(t, waitlistgrpc.Status(c.put("taken", 1)), errConflict)
		assert.NoError(t, c.ready())
		c.burst(10, 1)()
		assert.NoError(t, c.put("\xff", 1))
		assert.NoError(t, c.put("\xff", 1), "a duplicate gets a response too")
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, c.replicas[0].streams.Load())
	})
}

func TestGRPC_WritesThatPileUpWhileTheStorageIsBrokenAreSentAgain(t *testing.T) {
	whoeverDials(t, grpcConfig{writeTimeout: time.Minute}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].broken.Store(true)
		wait := c.burst(20, 256<<10) // more than gRPC accepts in one frame
		time.Sleep(200 * time.Millisecond)
		c.replicas[0].broken.Store(false)
		wait()
	})
}

func TestGRPC_LargestWriteCanBeReadAndALargerOneHarmsNoOther(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		const largest = 2<<20 - 32
		assert.ErrorIs(t, c.write(t.Context(), "k", strings.Repeat("x", 5<<20), 1), waitlist.ErrTooLarge)
		c.burst(3, largest)()
		row, err := c.read(t.Context(), "k")
		require.NoError(t, err)
		assert.Equal(t, largest, len(row.Value))
		assert.EqualValues(t, 1, c.replicas[0].streams.Load())
	})
}

func TestGRPC_LongBatchIsNoStall(t *testing.T) {
	whoeverDials(t, grpcConfig{writeTimeout: time.Hour, stallTimeout: time.Second}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].latency.Store(int64(time.Second / 2))
		c.burst(50, 1)()
		assert.EqualValues(t, 1, c.replicas[0].streams.Load())
	})
}

// openPlainStream opens a stream without waitlistgrpc, and receives the greeting.
func openPlainStream(t *testing.T, opts []grpc.DialOption) nodeStream {
	client, err := grpc.NewClient(anyTarget, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	stream, err := pb.NewReplicaClient(client).Replicate(t.Context())
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)
	return stream
}

func TestGRPC_ServerLimitsAFrame(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		stream := openPlainStream(t, c.replicas[0].dialOptions)
		require.NoError(t, stream.Send(&pb.Requests{Requests: []*pb.Request{{Key: make([]byte, 4<<20)}}}))
		_, err := stream.Recv()
		assert.Equal(t, codes.ResourceExhausted, status.Code(err))
	})
}

// In an errgroup, the rejection of one write becomes the cause of the others' context.
func TestGRPC_SentWriteDoesNotPassForRejectedBecauseOfItsContextsCause(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].latency.Store(int64(time.Second / 2))
		ctx, cancel := context.WithCancelCause(t.Context())
		var group sync.WaitGroup
		group.Go(func() {
			err := c.write(ctx, "k", "v", 1)
			assert.ErrorIs(t, err, context.Canceled)
			assert.NotErrorIs(t, err, waitlist.ErrNotParked)
		})
		synctest.Wait()
		rejection := c.write(ctx, "k", strings.Repeat("x", 3<<20), 2)
		require.ErrorIs(t, rejection, waitlist.ErrNotParked)
		cancel(rejection)
		group.Wait()
		time.Sleep(time.Second)
		assert.Equal(t, 1, c.copies(1))
	})
}

const foundAForB = `expected replica "b" of cluster "test", but found replica "a" of cluster "test"`

func TestGRPC_ReplicaDoesNotCountUnderAnotherName(t *testing.T) {
	runGRPCCluster(t, grpcConfig{replicas: 2}, func(t *testing.T, c *grpcCluster) {
		a, b := c.replicas[0], c.replicas[1]
		for _, misdirect := range []func(){
			func() { c.connect("b", anyTarget, a.dialOptions...) },
			func() { c.connectLocal("b", a) },
		} {
			misdirect()
			synctest.Wait()
			assert.ErrorIs(t, c.put("k", 1), waitlist.ErrTimeout)
			assert.ErrorContains(t, c.ready(), foundAForB)
		}
		assert.EqualValues(t, 1, a.handlers.Load(), "the streams of the failed dials have ended")
		c.connect("b", anyTarget, b.dialOptions...)
		assert.NoError(t, c.put("k", 2))
	})
}

func TestGRPC_ReplicaDoesNotCountInAnotherCluster(t *testing.T) {
	runGRPCCluster(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		n := newNode("staging", waitlist.Options{}, []string{"a"})
		n.endWith(t.Context())
		n.connect("a", anyTarget, c.replicas[0].dialOptions...)
		assert.ErrorIs(t, n.write(t.Context(), "k", "v", 1), waitlist.ErrTimeout)
		assert.ErrorContains(t, n.ready(), `"staging", but found replica "a" of cluster "test"`)
		assert.Zero(t, c.copies(1))
	})
}

func TestGRPC_NodeLearnsWhyTheStorageOfAReplicaHasFailed(t *testing.T) {
	whoeverDials(t, grpcConfig{}, func(t *testing.T, c *grpcCluster) {
		c.replicas[0].broken.Store(true)
		require.Error(t, c.put("k", 1))
		require.NotEmpty(t, c.lines)
		assert.Contains(t, <-c.lines, errOutage.Error(), "from a request")
		time.Sleep(5 * time.Second)
		assert.ErrorContains(t, c.ready(), errOutage.Error(), "from a dial")
	})
}

func TestGRPC_RequestsOverlapInLocalAndRemoteStorage(t *testing.T) {
	whoeverDials(t, grpcConfig{local: true}, func(t *testing.T, c *grpcCluster) {
		const latency = 5 * time.Millisecond
		c.local.latency.Store(int64(latency))
		c.replicas[0].latency.Store(int64(latency))
		start := time.Now()
		c.burst(20, 1)()
		assert.Equal(t, latency, time.Since(start))
	})
}

func TestGRPC_WriteThatHangsEndsItsStreamsAlthoughReadsSucceed(t *testing.T) {
	whoeverDials(t, grpcConfig{local: true}, func(t *testing.T, c *grpcCluster) {
		require.ErrorIs(t, c.put("hung", 1), waitlist.ErrTimeout)
		for range applyTimeout / time.Second {
			_, err := c.read(t.Context(), "k")
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		require.GreaterOrEqual(t, len(c.lines), 2)
		for range 2 { // the local replica and the remote one
			assert.Contains(t, <-c.lines, errApplyTimeout.Error())
		}
		assert.NoError(t, c.put("k", 2))
	})
}

// A plain client ignores GOAWAY while it has a stream, as a proxy does.
func TestGRPC_NodeStopsAlthoughAProxyKeepsItsStreamOpen(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		listener := bufconn.Listen(socketBuffer)
		config := nodeConfig{id: identityOf("a"), memberSets: [][]string{{"a"}}, serverCreds: plaintextServer}
		n, server, err := startNode(config, newMemoryStorage("a"), listener)
		require.NoError(t, err)
		stream := openPlainStream(t, dialOptionsOf(listener))
		require.NoError(t, n.stop(server, time.Second))
		_, err = receiveFrame(stream)
		assert.ErrorContains(t, err, errReplicaStopped.Error())
	})
}
