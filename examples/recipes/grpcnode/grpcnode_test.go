package grpcnode

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistprom"
	"github.com/waitlist-go/waitlist/debug"
)

// This file has the node of docs/grpc.md, its tests, and the network of those tests.
// It needs no other file.

type storeNode struct {
	*quorumrpc.Node
	server  *grpc.Server
	metrics *waitlistprom.Metrics
	write   *quorumrpc.Method[*wrapperspb.StringValue, *emptypb.Empty]
}

func startNode(name string, addresses map[string]string, listener net.Listener,
	creds credentials.TransportCredentials, opts ...grpc.DialOption) (*storeNode, error) {
	server := grpc.NewServer(append(waitlistgrpc.ServerOptions(), grpc.Creds(creds))...)
	node, err := quorumrpc.New(server, quorumrpc.Config{
		Cluster: "orders", Name: name, Addresses: addresses, Members: [][]string{{"a", "b", "c"}},
		DialOptions: append(opts, grpc.WithTransportCredentials(creds)),
	})
	if err != nil {
		return nil, err
	}
	metrics := waitlistprom.New(waitlistprom.Options{})
	list := metrics.Instrument(waitlist.Options{Name: "write", Timeout: time.Second})
	write := quorumrpc.Handle(node, quorumrpc.MethodConfig{Name: "write", List: list}, save)
	go server.Serve(listener)
	return &storeNode{node, server, metrics, write}, nil
}

func save(ctx context.Context, row *wrapperspb.StringValue) (*emptypb.Empty, error) {
	return nil, nil // a real handler returns once the row is durable
}

func (n *storeNode) diagnostics() http.Handler {
	waitlistprom.Watch(n.metrics, n.write.List())
	registry, mux := prometheus.NewRegistry(), http.NewServeMux()
	registry.MustRegister(n.metrics)
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/debug/waitlist", debug.Handler(debug.List("write", n.write.List())))
	mux.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := n.Ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}

func (n *storeNode) stop(closeStorage func() error) error {
	// A frozen peer can use up the time of either step, so each has its own.
	first, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	err := n.Shutdown(first) // lets the calls in flight finish
	if err == nil {
		err = closeStorage() // after an error, handlers may still be using it
	}
	second, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(err, waitlistgrpc.Shutdown(second, n.server))
}

func TestWriteNeedsAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startTestCluster(t, "a", "b", "c")
		write := func() error {
			_, err := nodes["a"].write.Do(t.Context(), wrapperspb.String("hello"))
			return err
		}
		nodes["c"].crash()
		require.NoError(t, write())
		heal := nodes["b"].cutOff()
		require.ErrorIs(t, write(), waitlist.ErrTimeout)
		heal()
		require.NoError(t, write())
	})
}

func TestDiagnosticsShowALostMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startTestCluster(t, "a", "b", "c")
		routes := nodes["a"].diagnostics().ServeHTTP
		assert.HTTPSuccess(t, routes, "GET", "/ready", nil)
		closed := false
		require.NoError(t, nodes["b"].stop(func() error { closed = true; return nil }))
		assert.True(t, closed)
		nodes["c"].crash()
		_, err := nodes["a"].write.Do(t.Context(), wrapperspb.String("hello"))
		require.ErrorIs(t, err, waitlist.ErrTimeout)
		time.Sleep(10 * time.Second)
		assert.HTTPStatusCode(t, routes, "GET", "/ready", nil, http.StatusServiceUnavailable)
		assert.HTTPBodyContains(t, routes, "GET", "/debug/waitlist", nil, "silent")
		assert.HTTPBodyContains(t, routes, "GET", "/metrics", nil, `waitlist_peer_silent{list="write",peer="b"} 1`)
		assert.HTTPBodyContains(t, routes, "GET", "/metrics", nil, `waitlist_wait_duration_seconds_count{end="timed_out",list="write"} 1`)
	})
}

func TestWriteSucceedsWhileANodeStaysCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startTestCluster(t, "a", "b", "c")
		nodes["b"].cutOff()
		_, err := nodes["a"].write.Do(t.Context(), wrapperspb.String("hello"))
		require.NoError(t, err)
	})
}

// testNode is a node on a network in memory.
type testNode struct {
	*storeNode
	listener *bufconn.Listener

	mu     sync.Mutex
	healed chan struct{} // nil until the node is first cut off
}

// startTestCluster starts nodes that stop when the test ends. Call it inside synctest.Test.
func startTestCluster(t *testing.T, names ...string) map[string]*testNode {
	// This cleanup runs last. gRPC closes a connection that is still cut off only after a timeout.
	t.Cleanup(func() { time.Sleep(time.Minute) })
	nodes, addresses := map[string]*testNode{}, map[string]string{}
	for _, name := range names {
		nodes[name], addresses[name] = &testNode{listener: bufconn.Listen(1 << 20)}, "passthrough:///"+name
	}
	for name, n := range nodes {
		var err error
		n.storeNode, err = startNode(name, addresses, n.listener, insecure.NewCredentials(), n.dialer(nodes))
		require.NoError(t, err)
		t.Cleanup(func() {
			n.crash()
			assert.NoError(t, n.Shutdown(context.Background())) // waits for the handlers
		})
	}
	synctest.Wait() // for the nodes to connect
	return nodes
}

// dialer connects the node to its peers.
func (n *testNode) dialer(peers map[string]*testNode) grpc.DialOption {
	return grpc.WithContextDialer(func(ctx context.Context, peer string) (net.Conn, error) {
		conn, err := peers[peer].listener.DialContext(ctx)
		if err != nil {
			return nil, err
		}
		open, hangUp := context.WithCancel(context.Background())
		return &testConn{conn, []*testNode{n, peers[peer]}, open, hangUp}, nil
	})
}

// crash closes the node's connections and refuses new ones, without waiting for any call.
func (n *testNode) crash() {
	n.server.Stop()
	ended, end := context.WithCancel(context.Background())
	end()
	_ = n.Shutdown(ended) // fails if it has aborted calls
}

// cutOff holds up all bytes to and from the node until heal is called, as a partition does on TCP.
func (n *testNode) cutOff() (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	healed := make(chan struct{})
	n.healed = healed
	return func() { close(healed) }
}

// testConn is the dialing end of a connection between two nodes.
type testConn struct {
	net.Conn
	ends   []*testNode
	open   context.Context // ends with Close
	hangUp context.CancelFunc
}

// awaitNetwork blocks while either node is cut off.
func (c *testConn) awaitNetwork() error {
	for _, n := range c.ends {
		n.mu.Lock()
		healed := n.healed
		n.mu.Unlock()
		if healed == nil {
			continue
		}
		select {
		case <-healed:
		case <-c.open.Done():
			return net.ErrClosed
		}
	}
	return nil
}

func (c *testConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err := c.awaitNetwork(); err != nil {
		return 0, err
	}
	return n, err
}

func (c *testConn) Write(p []byte) (int, error) {
	if err := c.awaitNetwork(); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *testConn) Close() error {
	c.hangUp()
	return c.Conn.Close()
}
