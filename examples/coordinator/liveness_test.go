//go:build unix

package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/coordinator/internal/rpc"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

func TestLiveness_FailedProbeEndsRequestsThatNeedAHungReplica(t *testing.T) {
	w := newTestEnv(t, 3, 2, func(cfg *Config) { cfg.ProbeTimeout = 20 * time.Millisecond })
	w.nodes[4].hangs.Store(true)
	done := w.later(t.Context(), http.MethodPut, "k", "level=ALL", "v")
	w.parked(1)
	w.c.probe(t.Context(), w.c.remotes[4])
	a := w.receive(done)
	assert.Equal(t, http.StatusServiceUnavailable, a.status)
	assert.Equal(t, "unknown", a.Stored)
	assert.Contains(t, a.Refused, "west-2")

	// The hint is on disk before the client has its reply.
	assert.Equal(t, 1, len(w.c.hints.Pending("west-2")))

	// The replica is now marked down, so a write that needs it is rejected without being sent.
	assert.Equal(t, "no", w.put("k", "EACH_QUORUM", "w").Stored, "a majority of two is both")
	assert.Equal(t, http.StatusOK, w.put("k", "QUORUM", "w").status)
}

// A refused connection may be reported after the replica has restarted. That report must not end a
// request that waits for the restarted replica.
func TestLiveness_StaleConnectionErrorEndsNoRequest(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	r := w.c.remotes[2]
	w.nodes[2].kill()
	w.probe()
	require.True(t, w.down(r))
	w.nodes[2].start()
	w.probe()
	require.False(t, w.down(r))

	w.nodes[2].hangs.Store(true)
	done := w.later(t.Context(), http.MethodPut, "k", "level=ALL", "v")
	w.eventually("it has been asked", func() bool { return w.nodes[2].hung.Load() == 1 })
	w.nodes[2].hangs.Store(false) // the request that is already hanging stays hung
	w.c.watch(never)
	for range 3 {
		r.suspect()
		w.eventually("it has been probed", func() bool { return len(r.suspected) == 0 })
	}
	w.parked(1)
	assert.False(t, w.down(r))
	w.nodes[2].kill()
	w.receive(done)
}

func TestLiveness_ARefusedConnectionHasTheReplicaProbedAtOnce(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	w.nodes[2].server.SetKeepAlivesEnabled(false) // every RPC has to dial
	w.c.watch(never)
	w.eventually("it has been probed", func() bool { return w.nodes[2].gets.Load() == 1 })
	w.nodes[2].hangs.Store(true)
	stuck := w.later(t.Context(), http.MethodPut, "k", "level=ALL", "v")
	w.eventually("it has been asked", func() bool { return w.nodes[2].hung.Load() == 1 })
	require.NoError(t, w.nodes[2].listener.Close()) // whoever asks now finds nobody
	require.Equal(t, http.StatusOK, w.put("k", "QUORUM", "v").status)
	assert.Contains(t, w.receive(stuck).Refused, "west-1")
}

func TestLiveness_ReplicaReturnsAfterAStaleLookup(t *testing.T) {
	for name, wrongNode := range map[string]http.Handler{
		"another replica": rpc.Server{Replica: &storage.Replica{Name: "east-1"}},
		"its old host":    http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
		"a web server":    http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }),
	} {
		t.Run(name, func(t *testing.T) {
			wrong := httptest.NewServer(wrongNode)
			defer wrong.Close()
			w := newTestEnv(t, 2, 1)
			r := w.c.remotes[2]
			const wrongDials = 2
			var dials atomic.Int64
			r.HTTP.Transport.(*http.Transport).DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
				if dials.Add(1) <= wrongDials {
					address = wrong.Listener.Addr().String()
				}
				return net.Dial(network, address)
			}
			for range wrongDials {
				w.probe()
				require.True(t, w.down(r))
			}
			assert.Equal(t, http.StatusOK, w.put("k", "QUORUM", "v").status)
			w.probe()
			assert.Equal(t, http.StatusOK, w.put("k", "ALL", "w").status)
		})
	}
}

func TestLiveness_HealthyReplicaIsDialedOnce(t *testing.T) {
	w := newTestEnv(t, 2, 1)
	r := w.c.remotes[2]
	var dials atomic.Int64
	r.HTTP.Transport.(*http.Transport).DialContext = func(_ context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return net.Dial(network, address)
	}
	// net/http can drop a connection if the machine stalls during a request, so allow a retry.
	for attempt := 0; attempt < 5 && dials.Load() != 1; attempt++ {
		r.HTTP.CloseIdleConnections()
		dials.Store(0)
		for range 3 {
			w.probe()
		}
	}
	assert.EqualValues(t, 1, dials.Load(), "three probes must share one dial")
}

// A replica whose dials take longer than a probe could otherwise never be reached.
func TestLiveness_FailedProbesCancelNoSlowDial(t *testing.T) {
	w := newTestEnv(t, 2, 1, func(cfg *Config) { cfg.ProbeTimeout = 20 * time.Millisecond })
	slow := w.c.remotes[0]
	dials := make(chan context.Context, 1)
	slow.HTTP.Transport.(*http.Transport).DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		select {
		case dials <- ctx:
		default:
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w.eventually("a probe has dialed and timed out", func() bool {
		w.c.probe(t.Context(), slow)
		return len(dials) > 0
	})
	w.nodes[1].nacks.Store(true)
	w.probe()
	assert.NoError(t, (<-dials).Err())
}

// Clients write and read at QUORUM while replicas die and return, one at a time: no
// request fails, each client reads what it wrote last, and in the end all replicas
// hold the same.
func TestRollingRestartFailsNoQuorumRequest(t *testing.T) {
	w := newTestEnv(t, 3, 2)
	w.c.watch(2 * time.Millisecond)
	stop := make(chan struct{})
	var clients sync.WaitGroup
	var rounds [4]atomic.Int64 // of each client
	for i := range rounds {
		clients.Go(func() {
			key := fmt.Sprint("key", i)
			for n := 0; ; n++ {
				rounds[i].Add(1)
				select {
				case <-stop:
					return
				default:
				}
				value := fmt.Sprint(n)
				a, err := w.try(context.Background(), http.MethodPut, key, "level=QUORUM", value)
				if !assert.NoError(t, err) || !assert.Equal(t, http.StatusOK, a.status, "%s", a.body) {
					return
				}
				a, err = w.try(context.Background(), http.MethodGet, key, "level=QUORUM", "")
				if !assert.NoError(t, err) || !assert.Equal(t, value, string(a.body)) {
					return
				}
			}
		})
	}
	for round := range 10 {
		n := w.nodes[round%len(w.nodes)]
		r := w.c.remotes[round%len(w.nodes)]
		n.kill()
		w.eventually("its death is noticed", func() bool { return w.down(r) })
		w.eventually("it has missed something", func() bool { return len(w.c.hints.Pending(n.name)) > 0 })
		n.start()
		w.eventually("its return is noticed", func() bool { return !w.down(r) })
		// A request that is so slow that it meets three deaths may fail, so those
		// in flight finish first.
		for i := range rounds {
			seen := rounds[i].Load()
			w.eventually("its clients go on", func() bool { return rounds[i].Load() > seen })
		}
	}
	close(stop)
	clients.Wait()
	w.settled()
	w.eventually("all hints are delivered", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return len(w.c.hints.Pending(n.name)) > 0 })
	})
	for i := range 4 {
		key := fmt.Sprint("key", i)
		assert.True(t, w.everywhere(key, w.nodes[0].replica.Get(key)), key)
	}
	assert.Zero(t, w.c.requests.Len())
}
