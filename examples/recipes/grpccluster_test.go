package recipes

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
	"github.com/waitlist-go/waitlist/pipeline"
)

const (
	socketBuffer = 128 << 10
	anyTarget    = "passthrough:///memory"
	testCluster  = "test"
)

var (
	plaintext       = grpc.WithTransportCredentials(insecure.NewCredentials())
	plaintextServer = grpc.Creds(insecure.NewCredentials())
)

// grpcCluster is a node that needs a majority of its replicas. It runs on grpc-go, in memory and in virtual time.
type grpcCluster struct {
	*node
	t        *testing.T
	lines    lineChannel // of the node's log
	local    *slowStorage
	replicas []*grpcMember // the remote ones, which are named as in five
}

type grpcConfig struct {
	followersDial bool
	local         bool          // the node is a replica too
	replicas      int           // remote ones; 0 means 1
	writeTimeout  time.Duration // 0 means a second
	stallTimeout  time.Duration // 0 means the pipeline's default
	maxAge        time.Duration
}

func (c grpcConfig) newServer(opts ...grpc.ServerOption) *grpc.Server {
	if c.maxAge > 0 {
		const limit = 10 * time.Second
		opts = append(opts, grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: limit, Timeout: limit, MaxConnectionAge: c.maxAge, MaxConnectionAgeGrace: limit,
		}))
	}
	return grpc.NewServer(append(waitlistgrpc.ServerOptions(), opts...)...)
}

type lineChannel chan string

func (c lineChannel) Write(line []byte) (int, error) {
	c <- string(line)
	return len(line), nil
}

func identityOf(name string) *pb.Identity { return &pb.Identity{Cluster: testCluster, Replica: name} }

type memoryStorage struct {
	name string
	mu   sync.Mutex
	rows map[string]*pb.Row
}

func newMemoryStorage(name string) *memoryStorage {
	return &memoryStorage{name: name, rows: map[string]*pb.Row{}}
}

func (s *memoryStorage) identity() *pb.Identity { return identityOf(s.name) }

func (s *memoryStorage) check(context.Context) error { return nil }

func (s *memoryStorage) apply(_ context.Context, r *pb.Request) (*pb.Row, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := s.rows[string(r.Key)]
	if r.Row == nil { // a read
		return held, nil
	}
	if held == nil || r.Row.Version > held.Version {
		s.rows[string(r.Key)] = r.Row
	}
	return nil, nil
}

// slowStorage takes a while for each request and each check. It has a conflict with every write of
// the key "taken", cannot store the key "bad", and hangs on the key "hung".
type slowStorage struct {
	*memoryStorage
	latency  atomic.Int64 // as a time.Duration
	broken   atomic.Bool
	versions set[uint64] // of all writes that it has applied
}

func newSlowStorage(name string) *slowStorage {
	return &slowStorage{memoryStorage: newMemoryStorage(name)}
}

func (s *slowStorage) check(ctx context.Context) error {
	select {
	case <-time.After(time.Duration(s.latency.Load())):
	case <-ctx.Done():
		return ctx.Err()
	}
	if s.broken.Load() {
		return errOutage
	}
	return nil
}

func (s *slowStorage) apply(ctx context.Context, r *pb.Request) (*pb.Row, error) {
	if err := s.check(ctx); err != nil {
		return nil, err
	}
	switch string(r.Key) {
	case "taken":
		return nil, errConflict
	case "hung":
		<-ctx.Done()
		return nil, ctx.Err()
	case "bad":
		return nil, errors.New("invalid key \xff")
	}
	s.versions.add(r.Row.GetVersion())
	return s.memoryStorage.apply(ctx, r)
}

// grpcMember is a replica and its link to the node.
type grpcMember struct {
	*slowStorage
	*relay.Relay
	streams     atomic.Int64      // in total
	handlers    atomic.Int64      // that have not returned
	host        *grpcHost         // the replica's, or the node's if followers dial
	dialOptions []grpc.DialOption // lead to host, through the relay
}

// runGRPCCluster runs a test once the cluster has connected.
func runGRPCCluster(t *testing.T, config grpcConfig, test func(*testing.T, *grpcCluster)) {
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the clients that close in the background
		c := startGRPCCluster(t, config)
		synctest.Wait()
		test(t, c)
	})
}

// whoeverDials runs a test with node.connect and replicaServer, and again with followLeader and leaderServer.
func whoeverDials(t *testing.T, config grpcConfig, test func(*testing.T, *grpcCluster)) {
	t.Run("node dials", func(t *testing.T) { runGRPCCluster(t, config, test) })
	config.followersDial = true
	t.Run("followers dial", func(t *testing.T) { runGRPCCluster(t, config, test) })
}

func startGRPCCluster(t *testing.T, config grpcConfig) *grpcCluster {
	size, writeTimeout := max(config.replicas, 1), max(config.writeTimeout, time.Second)
	opts := pipeline.Options{Timeout: config.stallTimeout, MaxInFlight: 20, MaxQueueTime: writeTimeout / 10}
	c := &grpcCluster{t: t, lines: make(lineChannel, 1000), local: newSlowStorage("self")}
	opts.Logger = slog.New(slog.NewTextHandler(c.lines, nil))
	members := slices.Clone(five[:size])
	if config.local {
		members = append(members, "self")
	}
	c.node = newNodeWith(t.Context(), members, waitlist.Options{Timeout: writeTimeout}, opts)
	if config.local {
		c.connectLocal("self", c.local)
	}
	for _, name := range five[:size] {
		c.replicas = append(c.replicas, &grpcMember{slowStorage: newSlowStorage(name)})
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
			server := config.newServer(countStreams(func(context.Context) *grpcMember { return r }))
			pb.RegisterReplicaServer(server, replicaServer{store: r})
			return server
		}))
		c.connect(five[i], anyTarget, r.dialOptions...)
	}
}

func (c *grpcCluster) startFollowers(config grpcConfig) {
	members, streams := map[string]*grpcMember{}, map[string]*followerStreams{}
	for i, r := range c.replicas {
		name := five[i]
		members[name], streams[name] = r, newFollowerStreams()
		c.start(name, streams[name].open)
	}
	caller := func(ctx context.Context) string { return metadata.ValueFromIncomingContext(ctx, "name")[0] }
	identify := func(ctx context.Context) (*followerStreams, error) {
		if f := streams[caller(ctx)]; f != nil {
			return f, nil
		}
		return nil, status.Error(codes.PermissionDenied, "not a follower")
	}
	leader := startGRPCHost(c.t, func() *grpc.Server {
		server := config.newServer(countStreams(func(ctx context.Context) *grpcMember { return members[caller(ctx)] }))
		pb.RegisterLeaderServer(server, leaderServer{identify: identify, done: c.list.Done()})
		return server
	})
	for name, r := range members {
		r.link(c.t, leader)
		go func() {
			for c.t.Context().Err() == nil {
				_ = r.follow(c.t.Context(), name, cmp.Or(config.stallTimeout, 10*time.Second)) // the tests look at the node's side
				time.Sleep(50 * time.Millisecond)
			}
		}()
	}
}

// countStreams counts each stream for the member that memberOf returns, if any.
func countStreams(memberOf func(context.Context) *grpcMember) grpc.ServerOption {
	return grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if r := memberOf(stream.Context()); r != nil {
			r.streams.Add(1)
			r.handlers.Add(1)
			defer r.handlers.Add(-1)
		}
		return handle(server, stream)
	})
}

func (r *grpcMember) follow(ctx context.Context, name string, timeout time.Duration) error {
	return followLeader(metadata.AppendToOutgoingContext(ctx, "name", name), anyTarget, r, timeout, r.dialOptions...)
}

func (r *grpcMember) link(t *testing.T, host *grpcHost) {
	front := bufconn.Listen(socketBuffer)
	r.host = host
	r.Relay = relay.Start(t, front, func() (net.Conn, error) { return host.listener.Load().Dial() })
	r.dialOptions = dialOptionsOf(front)
}

func dialOptionsOf(listener *bufconn.Listener) []grpc.DialOption {
	return []grpc.DialOption{plaintext, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	})}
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

// stopsWithin reports whether the server stops gracefully in time.
func (h *grpcHost) stopsWithin(limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return waitlistgrpc.Shutdown(ctx, h.server) == nil
}

func (c *grpcCluster) put(key string, version uint64) error {
	return c.write(c.t.Context(), key, "v", version)
}

// burst writes the versions from 1 to count, and returns a function that waits for their success.
func (c *grpcCluster) burst(count, size int) (wait func()) {
	var writes sync.WaitGroup
	value := strings.Repeat("\xff", size)
	for version := range uint64(count) {
		writes.Go(func() { assert.NoError(c.t, c.write(c.t.Context(), "k", value, version+1)) })
	}
	synctest.Wait()
	return writes.Wait
}

// underLoad writes at a steady rate while during runs. Every write must succeed, and only once a majority has stored it.
// It returns the number of writes.
func (c *grpcCluster) underLoad(interval time.Duration, during func()) (written uint64) {
	for _, r := range c.replicas {
		r.latency.Store(int64(interval / 2))
	}
	var writes sync.WaitGroup
	ctx, stop := context.WithCancel(c.t.Context())
	defer stop()
	writes.Go(func() {
		for ctx.Err() == nil && !c.t.Failed() {
			written++
			version := written
			writes.Go(func() {
				if assert.NoError(c.t, c.put("k", version)) {
					assert.Greater(c.t, c.copies(version), len(c.quorum.Load().Members())/2)
				}
			})
			time.Sleep(interval)
		}
	})
	during()
	stop()
	writes.Wait()
	return written
}

func (c *grpcCluster) copies(version uint64) (n int) {
	if c.local.versions.has(version) {
		n++
	}
	for _, r := range c.replicas {
		if r.versions.has(version) {
			n++
		}
	}
	return n
}
