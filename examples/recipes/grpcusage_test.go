package recipes

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
)

// docs/sending.md shows the declarations of this file, up to the first test.

type memoryStorage struct {
	mu   sync.Mutex
	rows map[string]*pb.Row
}

func newMemoryStorage() *memoryStorage { return &memoryStorage{rows: map[string]*pb.Row{}} }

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

func startNode(self string, addresses map[string]string, store storage, listener net.Listener,
	serverCreds grpc.ServerOption, dialOpts ...grpc.DialOption) (*node, *grpc.Server) {
	server := grpc.NewServer(append(waitlistgrpc.ServerOptions(), serverCreds)...)
	pb.RegisterReplicaServer(server, replicaServer{store: store})
	go server.Serve(listener)

	const timeout, peakRate = time.Second, 2000
	n := newNode(slices.Sorted(maps.Keys(addresses)), timeout, peakRate)
	for name, address := range addresses {
		if name == self {
			n.connectLocal(name, store)
		} else {
			n.connect(name, address, dialOpts...)
		}
	}
	return n, server
}

func (n *node) serveReady(w http.ResponseWriter, _ *http.Request) {
	if err := n.ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func (n *node) setMembers(names ...string) {
	majority := waitlist.Majority(n.names.IDs(names...)...)
	n.quorum.Store(&majority)
}

func TestNode_ThreeNodesServeThroughAMoveAReplacementAndAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the clients that close in the background
		listeners := map[string]*bufconn.Listener{}
		for _, host := range []string{"a", "b", "c", "c2", "d"} {
			listeners[host] = bufconn.Listen(socketBuffer)
		}
		dialOpts := []grpc.DialOption{plaintext, grpc.WithContextDialer(func(ctx context.Context, host string) (net.Conn, error) {
			return listeners[host].DialContext(ctx)
		})}
		at := func(host string) string { return "passthrough:///" + host }
		addresses := map[string]string{"a": at("a"), "b": at("b"), "c": at("c")}
		start := func(name, host string, store storage) (n *node, stop func()) {
			n, server := startNode(name, addresses, store, listeners[host], grpc.Creds(insecure.NewCredentials()), dialOpts...)
			return n, func() { assert.NoError(t, n.stop(server, 5*time.Second)) }
		}
		readiness := func(n *node) int {
			w := httptest.NewRecorder()
			n.serveReady(w, nil)
			return w.Code
		}

		a, stopA := start("a", "a", newMemoryStorage())
		synctest.Wait()
		assert.Equal(t, http.StatusServiceUnavailable, readiness(a), "alone")
		b, stopB := start("b", "b", newMemoryStorage())
		storeC := newMemoryStorage()
		_, stopC := start("c", "c", storeC)
		synctest.Wait()
		assert.Equal(t, http.StatusOK, readiness(a))

		row, err := b.read(t.Context(), "k")
		require.NoError(t, err)
		assert.Nil(t, row)
		require.NoError(t, a.write(t.Context(), "k", "first", 0))
		row, err = b.read(t.Context(), "k")
		require.NoError(t, err)
		assert.Equal(t, "first", string(row.GetValue()))

		var client sync.WaitGroup
		succeeded := 0
		client.Go(func() {
			for version := uint64(1); ; version++ {
				err := a.write(t.Context(), "k", "v", version)
				if errors.Is(err, waitlist.ErrClosed) || !assert.NoError(t, err) {
					return
				}
				succeeded++
				time.Sleep(50 * time.Millisecond)
			}
		})

		stopC()
		addresses["c"] = at("c2")
		_, stopC = start("c", "c2", storeC)
		a.connect("c", addresses["c"], dialOpts...)
		stopB() // from here on, a needs c at its new address
		time.Sleep(time.Second)

		delete(addresses, "b")
		addresses["d"] = at("d")
		d, stopD := start("d", "d", newMemoryStorage())
		a.connect("d", addresses["d"], dialOpts...)
		a.setMembers("a", "c", "d")
		assert.NoError(t, a.peers.Retire(t.Context(), a.names.ID("b")))
		stopC() // from here on, a needs d
		time.Sleep(time.Second)
		row, err = d.read(t.Context(), "k")
		assert.NoError(t, err)
		assert.Equal(t, "v", string(row.GetValue()))

		stopA()
		assert.Equal(t, http.StatusServiceUnavailable, readiness(a), "stopped")
		client.Wait()
		assert.GreaterOrEqual(t, succeeded, 60)
		stopD()
	})
}
