//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/api"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/rpc"
	"github.com/waitlist-go/waitlist/examples/coordinator/internal/storage"
)

// The demonstration starts this very program again for each server, and here that
// is the test binary.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && (os.Args[1] == "replica" || os.Args[1] == "serve") || os.Getenv(mainVariable) != "" {
		main()
		return
	}
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
	goleak.VerifyTestMain(m)
}

// logged is the log of all tests.
var logged logBuffer

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// assertRefused checks that a replica's error is in the log, and not in the client's reply.
func assertRefused(t *testing.T, a clientReply, replica, reason string) {
	t.Helper()
	assert.Equal(t, "replica has failed", a.Refused[replica])
	assert.NotContains(t, string(a.body), reason)
	logged.mu.Lock()
	defer logged.mu.Unlock()
	assert.Regexp(t, "name="+replica+" reason=.*"+reason, logged.text.String())
}

// mainVariable makes the test binary run main.
const mainVariable = "COORDINATOR_TEST_SHOW"

const never = time.Hour // a test that needs it to pass has failed

// A testEnv is replicas that can be killed, a coordinator, and a client.
type testEnv struct {
	t      *testing.T
	dir    string
	nodes  []*node
	cfg    Config
	c      *coordinator
	front  *httptest.Server
	client *http.Client
}

// newTestEnv starts east replicas in the east and west ones in the west.
func newTestEnv(t *testing.T, east, west int, change ...func(*Config)) *testEnv {
	w := &testEnv{t: t, dir: t.TempDir(), client: rpc.NewHTTPClient()}
	w.client.Timeout = 20 * time.Second // far above what any reply takes, far below never
	w.cfg = Config{
		Local:        "east",
		HintFile:     filepath.Join(w.dir, "hints"),
		Timeout:      never,
		Hedge:        never,
		ProbeTimeout: never,
		Clock:        waitlist.SystemClock(),
	}
	for i := range east + west {
		dc, n := "east", i+1
		if i >= east {
			dc, n = "west", i+1-east
		}
		nd := &node{t: t, name: fmt.Sprintf("%s-%d", dc, n)}
		nd.path = filepath.Join(w.dir, nd.name)
		nd.start()
		w.nodes = append(w.nodes, nd)
		w.cfg.Nodes = append(w.cfg.Nodes, rpc.Node{Name: nd.name, Datacenter: dc, URL: "http://" + nd.addr})
	}
	for _, f := range change {
		f(&w.cfg)
	}
	w.startCoordinator()
	t.Cleanup(w.close)
	return w
}

func (w *testEnv) startCoordinator() {
	var err error
	w.c, err = newCoordinator(w.cfg)
	require.NoError(w.t, err)
	w.front = httptest.NewServer(w.c.handler())
}

// stopCoordinator shuts down without a grace period, and checks that nothing stays parked.
func (w *testEnv) stopCoordinator() {
	if w.c == nil {
		return
	}
	hurry, cancel := context.WithCancel(context.Background())
	cancel()
	err := w.c.shutdown(hurry)
	if err != nil {
		require.ErrorIs(w.t, err, context.Canceled)
	}
	w.front.Close()
	s := w.c.status().Requests
	require.Zero(w.t, s.Parked+s.Running+s.Settling)
	require.Equal(w.t, s.Added, s.Reached+s.TimedOut+s.Unreachable+s.Canceled+s.Closed, "each request ends once")
	w.c = nil
}

func (w *testEnv) close() {
	w.stopCoordinator()
	for _, n := range w.nodes {
		n.kill()
	}
	w.client.CloseIdleConnections()
}

// probe is one round of the detector.
func (w *testEnv) probe() {
	for _, r := range w.c.remotes {
		w.c.probe(context.Background(), r)
	}
}

// settled waits until every request has a response from every replica that can send one.
func (w *testEnv) settled() {
	w.eventually("settled", func() bool {
		s := w.c.status().Requests
		return s.Parked+s.Settling+s.Running == 0
	})
}

func (w *testEnv) down(r *remote) bool { return w.c.down()[r] != nil }

// parked waits until n requests are parked.
func (w *testEnv) parked(n int) {
	w.t.Helper()
	w.eventually("parked", func() bool { return w.c.requests.Len() == n })
}

// awaitResponses waits until all that do not hang have responded to every RPC.
func (w *testEnv) awaitResponses() {
	w.eventually("those that answer have answered", func() bool {
		for i, n := range w.nodes {
			if !n.hangs.Load() && w.c.remotes[i].calls.Load() != 0 {
				return false
			}
		}
		return true
	})
}

func (w *testEnv) eventually(what string, ok func() bool) {
	w.t.Helper()
	require.Eventually(w.t, ok, 10*time.Second, time.Millisecond, what)
}

// everywhere says whether all replicas hold want under key.
func (w *testEnv) everywhere(key string, want storage.Cell) bool {
	return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !assert.ObjectsAreEqual(want, n.replica.Get(key)) })
}

// A clientReply is what a client sees.
type clientReply struct {
	status int
	body   []byte
	header http.Header
	api.Report
}

func (w *testEnv) do(method, key, query, body string) clientReply {
	w.t.Helper()
	a, err := w.try(context.Background(), method, key, query, body)
	require.NoError(w.t, err)
	return a
}

func (w *testEnv) put(key, level, value string) clientReply {
	return w.do(http.MethodPut, key, "level="+level, value)
}

func (w *testEnv) get(key, level string) clientReply {
	return w.do(http.MethodGet, key, "level="+level, "")
}

// try may be called from any goroutine.
func (w *testEnv) try(ctx context.Context, method, key, query, body string) (a clientReply, err error) {
	req, err := http.NewRequestWithContext(ctx, method, w.front.URL+"/kv/"+url.PathEscape(key)+"?"+query, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	resp, err := w.client.Do(req)
	if err != nil {
		return a, err
	}
	a.status, a.header = resp.StatusCode, resp.Header
	a.body, err = io.ReadAll(resp.Body)
	if resp.Header.Get("Content-Type") == "application/json" {
		err = errors.Join(err, json.Unmarshal(a.body, &a.Report))
	}
	return a, errors.Join(err, resp.Body.Close())
}

// later does a request in the background.
func (w *testEnv) later(ctx context.Context, method, key, query, body string) <-chan clientReply {
	done := make(chan clientReply, 1)
	go func() {
		a, err := w.try(ctx, method, key, query, body)
		if err != nil {
			a.status = -1
		}
		done <- a
	}()
	return done
}

func (w *testEnv) receive(done <-chan clientReply) clientReply {
	w.t.Helper()
	select {
	case a := <-done:
		return a
	case <-time.After(10 * time.Second):
		require.FailNow(w.t, "no answer")
		return clientReply{}
	}
}

// A node is one replica in this process. It is killed as far as its peers can tell:
// its port and its connections are gone, its file remains.
type node struct {
	t        *testing.T
	name     string
	path     string
	addr     string // kept across restarts
	replica  *storage.Replica
	server   *http.Server
	listener net.Listener
	served   chan struct{}

	hangs atomic.Bool  // takes requests and never responds
	nacks atomic.Bool  // responds with an error
	hung  atomic.Int64 // requests that it holds without a response
	gets  atomic.Int64 // reads that it has served
	hold  atomic.Pointer[chan struct{}]
}

func (n *node) start() {
	var err error
	n.replica, err = storage.OpenReplica(n.name, n.path)
	require.NoError(n.t, err)
	addr := n.addr
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	var l net.Listener
	// Some other connection may have been given the port meanwhile, for a while.
	require.Eventually(n.t, func() bool {
		l, err = net.Listen("tcp", addr)
		return err == nil
	}, 10*time.Second, time.Millisecond)
	n.addr, n.listener = l.Addr().String(), l
	n.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if hold := n.hold.Swap(nil); hold != nil {
			<-*hold
		}
		switch {
		case n.hangs.Load():
			n.hung.Add(1)
			_, _ = io.Copy(io.Discard, req.Body)
			<-req.Context().Done()
		case n.nacks.Load():
			http.Error(w, "no space left", http.StatusInsufficientStorage)
		default:
			if req.Method == http.MethodGet {
				n.gets.Add(1)
			}
			rpc.Server{Replica: n.replica}.ServeHTTP(w, req)
		}
	})}
	n.served = make(chan struct{})
	go func(server *http.Server, served chan struct{}) {
		defer close(served)
		_ = server.Serve(l)
	}(n.server, n.served)
}

// holdNext has the next request wait until release.
func (n *node) holdNext() (release func()) {
	hold := make(chan struct{})
	n.hold.Store(&hold)
	return func() { close(hold) }
}

func (n *node) kill() {
	if n.server == nil {
		return
	}
	_ = n.server.Close() // a test may have closed the listener
	<-n.served
	require.NoError(n.t, n.replica.Close())
	n.server = nil
}

// deadSets are all sets of up to most of n replicas.
func deadSets(n, most int) (sets [][]int) {
	for mask := range 1 << n {
		var set []int
		for i := range n {
			if mask>>i&1 != 0 {
				set = append(set, i)
			}
		}
		if len(set) <= most {
			sets = append(sets, set)
		}
	}
	return sets
}

// definition says what each level means, by counting and without a quorum tree.
func definition(level api.Level, local string, nodes []rpc.Node, dead []int) bool {
	all, alive := map[string]int{}, map[string]int{}
	for i, n := range nodes {
		all[n.Datacenter]++
		if !slices.Contains(dead, i) {
			alive[n.Datacenter]++
		}
	}
	sum := alive["east"] + alive["west"]
	switch level {
	case api.One:
		return sum >= 1
	case api.Two:
		return sum >= 2
	case api.Quorum:
		return sum > len(nodes)/2
	case api.All:
		return sum == len(nodes)
	case api.LocalQuorum:
		return alive[local] > all[local]/2
	case api.EachQuorum:
		return alive["east"] > all["east"]/2 && alive["west"] > all["west"]/2
	}
	panic(level)
}
