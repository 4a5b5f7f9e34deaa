package quorumrpc_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
)

// The tests run grpc-go on connections in memory, in virtual time.

func TestMain(m *testing.M) {
	if quick.UnderRace() { // for the reason given in package waitlistgrpc
		runtime.GOMAXPROCS(1)
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	m.Run()
}

const (
	timeout      = time.Second // the default of a method
	socketBuffer = 128 << 10
	largest      = 2<<20 - 4 // the length of a text whose message has 2 MiB
)

type (
	text   = *wrapperspb.StringValue
	method = quorumrpc.Method[text, text]
)

var (
	say       = wrapperspb.String
	abc       = []string{"a", "b", "c"}
	plaintext = grpc.WithTransportCredentials(insecure.NewCredentials())

	errBroken   = errors.New("disk is broken")
	errConflict = status.Error(codes.Aborted, "version conflict")
)

func all(q waitlist.Quorum) waitlist.Quorum { return waitlist.All(q.Members()...) }

func addressesOf(names ...string) map[string]string {
	addresses := map[string]string{}
	for _, name := range names {
		addresses[name] = "passthrough:///" + name
	}
	return addresses
}

// cluster has the hosts a to e. Its fields configure the nodes that start afterwards.
type cluster struct {
	*testing.T
	members       []string
	config        quorumrpc.MethodConfig // without a Name
	serverOptions []grpc.ServerOption
	keys          []string
	interceptors  []grpc.UnaryServerInterceptor
	// serve, if set, runs in each handler before the usual work.
	serve func(ctx context.Context, h *host, method, request string) error
	// check, if set, runs in each Check.
	check func(ctx context.Context)

	hosts map[string]*host
	log   logLines
}

// host runs one node after another, behind a TCP proxy that can freeze. Its store outlasts them.
type host struct {
	*relay.Relay
	name  string
	front *bufconn.Listener
	back  atomic.Pointer[bufconn.Listener]

	disk    finite.Server
	broken  atomic.Bool
	latency atomic.Int64 // of each handler and Check
	stored  sync.Map     // the requests that write has served
	streams atomic.Int64 // from other nodes, in total
}

// node has the methods write and read, which respond with the name of their host.
type node struct {
	*quorumrpc.Node
	*host
	server      *grpc.Server
	write, read *method
	running     atomic.Int64 // handlers and Checks
	checks      atomic.Int64 // in total
}

// run runs a test in virtual time. A goroutine or connection that it leaves behind fails it.
func run(t *testing.T, test func(*cluster)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the clients that close in the background
		c := &cluster{T: t, members: abc, hosts: map[string]*host{}}
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			h := &host{name: name, front: bufconn.Listen(socketBuffer)}
			h.back.Store(bufconn.Listen(socketBuffer))
			h.back.Load().Close() // refuses connections until a node starts
			h.Relay = relay.Start(t, h.front, func() (net.Conn, error) { return h.back.Load().Dial() })
			c.hosts[name] = h
		}
		test(c)
	})
}

func (c *cluster) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{plaintext, grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
		return c.hosts[name].front.DialContext(ctx)
	})}
}

func (c *cluster) nodeConfig(name string) quorumrpc.Config {
	config := quorumrpc.Config{
		Cluster: "test", Name: name, Addresses: addressesOf(c.members...),
		DialOptions: c.dialOptions(), Logger: slog.New(slog.NewTextHandler(&c.log, nil)),
		MetadataKeys: c.keys, Interceptors: c.interceptors,
	}
	if c.members != nil {
		config.Members = [][]string{c.members}
	}
	return config
}

// start starts nodes, and returns them once they have had the time to connect.
func (c *cluster) start(names ...string) (nodes []*node) {
	for _, name := range names {
		nodes = append(nodes, c.startWith(c.nodeConfig(name)))
	}
	time.Sleep(time.Second)
	synctest.Wait()
	return nodes
}

// startCaller starts a node that has no server.
func (c *cluster) startCaller() *node {
	defer synctest.Wait()
	return c.startWith(c.nodeConfig("caller"))
}

func (c *cluster) startWith(config quorumrpc.Config) *node {
	n := &node{host: c.hosts[config.Name]}
	if n.host != nil {
		count := func(server any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			n.streams.Add(1)
			return handler(server, s)
		}
		options := append(waitlistgrpc.ServerOptions(), grpc.ChainStreamInterceptor(count))
		n.server = grpc.NewServer(append(options, c.serverOptions...)...)
		check := c.check
		config.Check = func(ctx context.Context) error {
			n.checks.Add(1)
			if check != nil {
				check(ctx)
			}
			return n.useDisk(ctx)
		}
	}
	var err error
	n.Node, err = quorumrpc.New(n.server, config)
	require.NoError(c, err)
	n.write, n.read = c.handle(n, "write"), c.handle(n, "read")
	if n.server != nil {
		n.back.Store(bufconn.Listen(socketBuffer))
		go n.server.Serve(n.back.Load())
	}
	c.Cleanup(func() {
		n.kill()
		assert.NoError(c, n.Shutdown(context.Background()))
	})
	return n
}

func (c *cluster) handle(n *node, name string) *method {
	config, serve := c.config, c.serve
	config.Name = name
	if n.server == nil {
		return quorumrpc.Handle[text, text](n.Node, config, nil)
	}
	return quorumrpc.Handle(n.Node, config, func(ctx context.Context, r text) (text, error) {
		n.running.Add(1)
		defer n.running.Add(-1)
		if serve != nil {
			if err := serve(ctx, n.host, name, r.Value); err != nil {
				return nil, err
			}
		}
		switch r.Value {
		case "hang":
			<-ctx.Done()
			return nil, ctx.Err()
		case "conflict":
			return nil, errConflict
		case "largest":
			return say(strings.Repeat("x", largest)), nil
		case "too large":
			return say(strings.Repeat("x", largest+1)), nil
		case "invalid":
			return say("\xff"), nil
		}
		if err := n.useDisk(ctx); err != nil {
			return nil, err
		}
		if name == "write" {
			n.stored.Store(r.Value, true)
		}
		return say(n.name), nil
	})
}

func (n *node) useDisk(ctx context.Context) error {
	n.running.Add(1)
	defer n.running.Add(-1)
	if n.broken.Load() {
		return errBroken
	}
	return sleep(ctx, time.Duration(n.latency.Load()))
}

func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// kill stops a node without any grace.
func (n *node) kill() {
	if n.server != nil {
		n.server.Stop()
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.Shutdown(ended) // fails if anything is in progress
}

func (n *node) shutdownWithin(d time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return n.Shutdown(ctx)
}

// put calls write on a majority.
func (n *node) put(request string, opts ...waitlist.AddOption) error {
	_, err := n.write.Do(context.Background(), say(request), opts...)
	return err
}

// putAll calls write on all members.
func (n *node) putAll(request string, opts ...waitlist.AddOption) error {
	_, err := n.write.DoQuorum(context.Background(), all, say(request), opts...)
	return err
}

// burst makes that many writes at once, which must succeed. It returns a function that waits for
// them.
func (c *cluster) burst(n *node, writes int, request string) (wait func()) {
	var calls sync.WaitGroup
	for range writes {
		calls.Go(func() { assert.NoError(c, n.put(request)) })
	}
	return calls.Wait
}

func (c *cluster) setLatency(d time.Duration, names ...string) {
	for _, name := range names {
		c.hosts[name].latency.Store(int64(d))
	}
}

// copies returns how many hosts have stored a request.
func (c *cluster) copies(request string) (n int) {
	for _, h := range c.hosts {
		if _, ok := h.stored.Load(request); ok {
			n++
		}
	}
	return n
}

// logLines is the log of all nodes.
type logLines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logLines) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logLines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
