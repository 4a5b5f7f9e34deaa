package recipes

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	socketBuffer = 128 << 10
	anyTarget    = "passthrough:///memory"
)

// grpcCluster is a node that needs a majority of its replicas. It runs on grpc-go, in memory and in virtual time.
type grpcCluster struct {
	*grpcNode
	replicas []*grpcMember
}

type grpcConfig struct {
	followersDial bool
	replicas      int           // 0 means 1
	writeTimeout  time.Duration // 0 means a second
	stallTimeout  time.Duration // 0 means the pipeline's default
	maxAge        time.Duration
	serverOptions []grpc.ServerOption
}

// grpcMember is a replica and its link to the node.
type grpcMember struct {
	rowStore
	*proxy
	host        *grpcHost         // the replica's, or the node's if followers dial
	dialOptions []grpc.DialOption // lead to host, through proxy
}

// runGRPCCluster runs a test once the cluster has connected.
func runGRPCCluster(t *testing.T, config grpcConfig, test func(*testing.T, *grpcCluster)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the clients that close in the background
		c := startGRPCCluster(t, config)
		synctest.Wait()
		test(t, c)
	})
}

// whoeverDials runs a test with dialGRPC and replicaServer, and again with followLeader and leaderServer.
func whoeverDials(t *testing.T, config grpcConfig, test func(*testing.T, *grpcCluster)) {
	t.Run("node dials", func(t *testing.T) { runGRPCCluster(t, config, test) })
	config.followersDial = true
	t.Run("followers dial", func(t *testing.T) { runGRPCCluster(t, config, test) })
}

func startGRPCCluster(t *testing.T, config grpcConfig) *grpcCluster {
	size, writeTimeout := max(config.replicas, 1), max(config.writeTimeout, time.Second)
	opts := pipeline.Options{Timeout: config.stallTimeout, MaxInFlight: 20, MaxQueueTime: writeTimeout / 10}
	c := &grpcCluster{grpcNode: newGRPCNode(t, writeTimeout, opts, size/2+1, size)}
	for range size {
		c.replicas = append(c.replicas, new(grpcMember))
	}
	if config.followersDial {
		c.startFollowers(config)
	} else {
		c.startReplicas(config)
	}
	return c
}

func (c *grpcCluster) startReplicas(config grpcConfig) {
	for i, r := range c.replicas {
		r.link(c.t, startGRPCHost(c.t, func() *grpc.Server {
			server := newGRPCServer(config.maxAge, append(config.serverOptions, r.countStreams())...)
			replicapb.RegisterReplicaServer(server, replicaServer{store: r.store})
			return server
		}))
		c.run(i, func(ctx context.Context) (conn, error) { return dialGRPC(ctx, anyTarget, r.dialOptions...) })
	}
}

func (c *grpcCluster) startFollowers(config grpcConfig) {
	members, streams := map[string]*grpcMember{}, map[string]*followerStreams{}
	for i, r := range c.replicas {
		name := strconv.Itoa(i)
		members[name], streams[name] = r, newFollowerStreams()
		c.run(i, streams[name].dial)
	}
	caller := func(ctx context.Context) string { return metadata.ValueFromIncomingContext(ctx, "name")[0] }
	identify := func(ctx context.Context) (*followerStreams, error) {
		if f := streams[caller(ctx)]; f != nil {
			return f, nil
		}
		return nil, status.Error(codes.PermissionDenied, "not a follower")
	}
	count := grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if r := members[caller(stream.Context())]; r != nil {
			return r.handle(func() error { return handle(server, stream) })
		}
		return handle(server, stream)
	})
	leader := startGRPCHost(c.t, func() *grpc.Server {
		server := newGRPCServer(config.maxAge, append(config.serverOptions, count)...)
		replicapb.RegisterLeaderServer(server, leaderServer{identify: identify, done: c.writes.Done()})
		return server
	})
	for name, r := range members {
		r.link(c.t, leader)
		go func() {
			for c.t.Context().Err() == nil {
				_ = r.follow(c.t.Context(), name) // the tests look at the node's side
				time.Sleep(50 * time.Millisecond)
			}
		}()
	}
}

func (r *grpcMember) follow(ctx context.Context, name string) error {
	return followLeader(metadata.AppendToOutgoingContext(ctx, "name", name), anyTarget, r.store, r.dialOptions...)
}

func (r *grpcMember) link(t *testing.T, host *grpcHost) {
	front := bufconn.Listen(socketBuffer)
	r.host = host
	r.proxy = startProxy(t, front, func() (net.Conn, error) { return host.listener.Load().Dial() })
	r.dialOptions = []grpc.DialOption{plaintext, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return front.DialContext(ctx)
	})}
}

// cut makes the open connections half-open: they carry nothing more, and neither side is told.
func (r *grpcMember) cut() {
	r.freeze()
	r.acceptAgain()
}

// grpcHost runs one server after another at one address.
type grpcHost struct {
	newServer func() *grpc.Server
	server    *grpc.Server
	listener  atomic.Pointer[bufconn.Listener]
}

func startGRPCHost(t *testing.T, newServer func() *grpc.Server) *grpcHost {
	h := &grpcHost{newServer: newServer}
	h.start()
	t.Cleanup(func() { h.server.Stop() })
	return h
}

func (h *grpcHost) start() {
	h.server = h.newServer()
	h.listener.Store(bufconn.Listen(socketBuffer))
	go h.server.Serve(h.listener.Load())
}

// stopsWithin reports whether GracefulStop returns in time.
func (h *grpcHost) stopsWithin(limit time.Duration) bool {
	start := time.Now()
	stopGRPC(h.server, limit)
	return time.Since(start) < limit
}

// underLoad writes at a steady rate while during runs. Every write must succeed, and only once a majority has stored it.
func (c *grpcCluster) underLoad(interval time.Duration, during func()) {
	for _, r := range c.replicas {
		r.latency.Store(int64(interval / 2))
	}
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, stop := context.WithCancel(c.t.Context())
	defer stop()
	writes.Go(func() {
		for version := uint64(1); ctx.Err() == nil && !c.t.Failed(); version++ {
			writes.Add(1)
			c.write(row{"k", "v", version}, func(err error) {
				defer writes.Done()
				if assert.NoError(c.t, err) {
					assert.Greater(c.t, c.copies(version), len(c.replicas)/2)
				}
			})
			time.Sleep(interval)
		}
	})
	during()
}

func (c *grpcCluster) copies(version uint64) (n int) {
	for _, r := range c.replicas {
		if r.has(version) {
			n++
		}
	}
	return n
}
