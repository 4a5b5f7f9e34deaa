package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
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
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	pb "github.com/waitlist-go/waitlist/examples/recipes/replicapb"
	"github.com/waitlist-go/waitlist/internal/kit/bubble"
)

// docs/sending.md shows the declarations of this file, up to the first test.

type nodeConfig struct {
	id          *pb.Identity      // of this node's storage
	addresses   map[string]string // host:port of the other members, by name
	memberSets  [][]string        // such as {{"a", "b", "c"}}; two sets while the members change
	list        waitlist.Options  // such as {Name: "requests", Timeout: time.Second}
	serverCreds grpc.ServerOption
	dialOpts    []grpc.DialOption
}

func startNode(c nodeConfig, store storage, listener net.Listener) (*node, *grpc.Server, error) {
	for _, members := range c.memberSets {
		for i, name := range members {
			if slices.Contains(members[:i], name) {
				return nil, nil, fmt.Errorf("member %q is repeated", name)
			}
			if name != c.id.Replica && c.addresses[name] == "" {
				return nil, nil, fmt.Errorf("member %q has no address", name)
			}
		}
	}
	n := newNode(c.id.Cluster, c.list, c.memberSets...)
	server := grpc.NewServer(append(waitlistgrpc.ServerOptions(), c.serverCreds)...)
	pb.RegisterReplicaServer(server, replicaServer{store: store, done: n.list.Done()})
	go server.Serve(listener)

	n.connectLocal(c.id.Replica, store)
	for name, address := range c.addresses {
		if name != c.id.Replica {
			n.connect(name, address, c.dialOpts...)
		}
	}
	return n, server, nil
}

func (n *node) serveReady(w http.ResponseWriter, _ *http.Request) {
	if err := n.ready(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func rewriteAll(ctx context.Context, n *node, eachKey func(func(key string) error) error) error {
	rewrites, ctx := errgroup.WithContext(ctx)
	rewrites.SetLimit(32)
	err := eachKey(func(key string) error {
		rewrites.Go(func() error {
			for {
				err := n.rewrite(ctx, key)
				busy := errors.Is(err, waitlist.ErrFull) || errors.Is(err, waitlist.ErrTimeout)
				if !busy || ctx.Err() != nil {
					return err
				}
				time.Sleep(rand.N(time.Second))
			}
		})
		return ctx.Err()
	})
	return cmp.Or(rewrites.Wait(), err)
}

func TestNode_ThreeNodesServeThroughAMoveAReplacementAndAStop(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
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
		memberSets := [][]string{three}
		start := func(name, host string, store storage) (n *node, stop func()) {
			config := nodeConfig{identityOf(name), addresses, memberSets, waitlist.Options{}, plaintextServer, dialOpts}
			n, server, err := startNode(config, store, listeners[host])
			require.NoError(t, err)
			return n, func() { assert.NoError(t, n.stop(server, 5*time.Second)) }
		}
		readiness := func(n *node) int {
			w := httptest.NewRecorder()
			n.serveReady(w, nil)
			return w.Code
		}

		a, stopA := start("a", "a", newMemoryStorage("a"))
		synctest.Wait()
		assert.Equal(t, http.StatusServiceUnavailable, readiness(a), "alone")
		b, stopB := start("b", "b", newMemoryStorage("b"))
		storeC := newMemoryStorage("c")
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

		replaced := []string{"a", "c", "d"}
		memberSets = append(memberSets, replaced)
		addresses["d"] = at("d")
		d, stopD := start("d", "d", newMemoryStorage("d"))
		a.connect("d", addresses["d"], dialOpts...)
		a.setMembers(memberSets...)
		time.Sleep(time.Second)
		assert.NoError(t, a.rewrite(t.Context(), "k"))
		a.setMembers(replaced)
		d.setMembers(replaced)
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

func TestNode_MistakeInTheMembersFailsTheStart(t *testing.T) {
	for want, members := range map[string][]string{
		`member "b" is repeated`:    {"a", "b", "b"},
		`member "c" has no address`: three,
	} {
		config := nodeConfig{id: identityOf("a"), addresses: map[string]string{"b": "b:1"}, memberSets: [][]string{members}}
		_, _, err := startNode(config, newMemoryStorage("a"), nil)
		assert.EqualError(t, err, want)
	}
}
