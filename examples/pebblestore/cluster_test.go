package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/examples/pebblestore/kvpb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

var (
	three     = []string{"a", "b", "c"}
	plaintext = grpc.WithTransportCredentials(insecure.NewCredentials())
	errOutage = errors.New("outage")
)

func withoutMetrics(opts waitlist.Options) waitlist.Options { return opts }

func identityOf(name string) *kvpb.Identity { return &kvpb.Identity{Cluster: "test", Replica: name} }

// inBubble runs a test in virtual time.
func inBubble(t *testing.T, test func(*testing.T)) {
	// Pebble pools objects that have channels, and a channel must not cross the edge of a bubble.
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	bubble.Test(t, test)
}

// cluster runs stores on grpc-go and on Pebble's crashable file system, all in memory. Only the
// test's own goroutine starts and crashes nodes.
type cluster struct {
	t       *testing.T
	members [][]string
	disks   map[string]*vfs.MemFS

	mu     sync.Mutex
	rng    *rand.Rand
	jitter time.Duration // the usual limit of the time that a frame or a sync takes
	nodes  map[string]*testNode
}

// testNode is one run of a node, from its start to its crash.
type testNode struct {
	*store
	server   *grpc.Server
	listener *bufconn.Listener
	alive    context.Context
	kill     context.CancelFunc
	syncTime atomic.Int64 // added to each sync, as a time.Duration
}

// runCluster gives test a cluster of the members a, b and c, of which none runs yet.
func runCluster(t *testing.T, test func(*testing.T, *cluster)) {
	inBubble(t, func(t *testing.T) {
		c := &cluster{t: t, members: [][]string{three}, disks: map[string]*vfs.MemFS{}, nodes: map[string]*testNode{}}
		c.rng = rand.New(rand.NewPCG(0, 0))
		defer time.Sleep(time.Minute) // for the connections that close in the background
		defer c.crash("a", "b", "c", "d")
		test(t, c)
	})
}

func (c *cluster) intN(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rng.IntN(n)
}

func (c *cluster) pause(upTo time.Duration) { time.Sleep(time.Duration(c.intN(int(upTo) + 1))) }

// delay is usually short, and sometimes long enough for whole operations to overtake it.
func (c *cluster) delay() {
	if c.pause(c.jitter); c.intN(20) == 0 {
		c.pause(100 * c.jitter)
	}
}

// node returns nil unless the node runs.
func (c *cluster) node(name string) *testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

var testAddresses = map[string]string{
	"a": "passthrough:///a", "b": "passthrough:///b", "c": "passthrough:///c", "d": "passthrough:///d",
}

// start creates the node's storage unless it has one.
func (c *cluster) start(name string) *testNode {
	if c.disks[name] == nil {
		c.disks[name] = vfs.NewCrashableMem()
		require.NoError(c.t, createStorage(c.disks[name], "db", identityOf(name)))
	}
	storage, err := openStorage(c.disks[name], "db", identityOf(name))
	require.NoError(c.t, err)
	n := &testNode{server: grpc.NewServer(waitlistgrpc.ServerOptions()...), listener: bufconn.Listen(128 << 10)}
	n.alive, n.kill = context.WithCancel(context.Background())
	syncLog := storage.syncLog
	storage.syncLog = func() error {
		c.delay()
		sleep(n.alive, time.Duration(n.syncTime.Load()))
		defer c.delay()
		return syncLog()
	}
	dial := grpc.WithContextDialer(func(ctx context.Context, peer string) (net.Conn, error) {
		to := c.node(peer)
		if to == nil {
			return nil, errOutage
		}
		conn, err := to.listener.DialContext(ctx)
		return link{conn, c, n, to}, err
	})
	n.store, err = newStore(n.server, storage, quorumrpc.Config{
		Addresses: testAddresses, Members: c.members, DialOptions: []grpc.DialOption{plaintext, dial},
		Logger: slog.New(slog.DiscardHandler),
	}, withoutMetrics)
	require.NoError(c.t, err)
	go n.server.Serve(n.listener)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[name] = n
	return n
}

// only crashes all nodes, starts these two, and waits for their connections.
func (c *cluster) only(first, second string) (*testNode, *testNode) {
	c.crash("a", "b", "c", "d")
	defer time.Sleep(5 * time.Second)
	return c.start(first), c.start(second)
}

// crash cuts the power of the nodes at one instant. With jitter, some unsynced data may survive.
func (c *cluster) crash(names ...string) {
	var crashed []*testNode
	c.mu.Lock()
	for _, name := range names {
		if n := c.nodes[name]; n != nil {
			n.kill()
			delete(c.nodes, name)
			survives := vfs.CrashCloneCfg{RNG: c.rng}
			if c.jitter > 0 {
				survives.UnsyncedDataPercent = 50 * c.rng.IntN(2)
			}
			c.disks[name], crashed = c.disks[name].CrashClone(survives), append(crashed, n)
		}
	}
	c.mu.Unlock()
	for _, n := range crashed {
		n.server.Stop()
		require.NoError(c.t, n.shutdown(context.Background()))
		assert.NoError(c.t, n.storage.db.Close())
	}
}

// link is a connection with delays, which passes nothing once either end has crashed.
type link struct {
	net.Conn
	c        *cluster
	from, to *testNode
}

func (l link) travel() error {
	if l.c.delay(); l.from.alive.Err() != nil || l.to.alive.Err() != nil {
		l.Close()
		return io.ErrClosedPipe
	}
	return nil
}

func (l link) Write(p []byte) (int, error) {
	if err := l.travel(); err != nil {
		return 0, err
	}
	return l.Conn.Write(p)
}

func (l link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if err := l.travel(); err != nil {
		return 0, err
	}
	return n, err
}

// absent stands for the value of a key that has none.
const absent = "(absent)"

func (n *testNode) value(key string) (string, error) {
	value, found, err := n.get(n.alive, []byte(key))
	if !found {
		return absent, err
	}
	return string(value), err
}

func (n *testNode) mustGet(t *testing.T, key string) string {
	value, err := n.value(key)
	require.NoError(t, err)
	return value
}

func (n *testNode) mustPut(t *testing.T, key, value string) {
	require.NoError(t, n.put(n.alive, []byte(key), []byte(value)))
}

func rowOf(version uint64, value string) *kvpb.Row {
	return &kvpb.Row{Version: version, Value: []byte(value)}
}

// plant writes a row to one replica alone.
func plant(t testing.TB, s *storage, key string, row *kvpb.Row) {
	_, err := s.write(t.Context(), &kvpb.WriteRequest{Key: []byte(key), Row: row})
	assert.NoError(t, err)
}

// syncedRows returns what a replica would have after a loss of power.
func syncedRows(t *testing.T, disk *vfs.MemFS, name string) map[string]*kvpb.Row {
	s, err := openStorage(disk.CrashClone(vfs.CrashCloneCfg{}), "db", identityOf(name))
	require.NoError(t, err)
	defer s.db.Close()
	rows := map[string]*kvpb.Row{}
	for after, more := []byte(nil), true; more; {
		page, err := s.scan(t.Context(), &kvpb.ScanRequest{After: after})
		require.NoError(t, err)
		for i, key := range page.Keys {
			rows[string(key)], after = page.Rows[i], key
		}
		more = page.More
	}
	return rows
}
