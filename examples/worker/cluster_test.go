package main

import (
	"context"
	"errors"
	"net"
	"net/url"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/worker/internal/harness"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

// A natsCluster is servers that can be stopped, and started again on their files.
type natsCluster struct {
	t       *testing.T
	dirs    map[string]string
	running map[string]*server.Server
}

func startCluster(t *testing.T, names ...string) *natsCluster {
	c := &natsCluster{t: t, dirs: map[string]string{}, running: map[string]*server.Server{}}
	for _, name := range names {
		c.dirs[name] = t.TempDir()
		c.start(name)
	}
	return c
}

// start starts a server on new ports, with a route to each server that is running.
func (c *natsCluster) start(name string) {
	var routes []*url.URL
	for _, other := range c.running {
		routes = append(routes, &url.URL{Scheme: "nats", Host: other.ClusterAddr().String()})
	}
	if len(routes) == 0 { // JetStream requires a route even of the first server
		unused, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(c.t, err)
		c.t.Cleanup(func() { unused.Close() })
		routes = append(routes, &url.URL{Scheme: "nats", Host: unused.Addr().String()})
	}
	s, err := harness.StartServer(c.dirs[name], func(o *server.Options) {
		o.ServerName, o.Routes = name, routes
		o.Cluster = server.ClusterOpts{Name: "test", Host: o.Host, Port: server.RANDOM_PORT}
	})
	require.NoError(c.t, err)
	c.t.Cleanup(func() { harness.StopServer(s) })
	c.running[name] = s
}

func (c *natsCluster) stop(name string) {
	harness.StopServer(c.running[name])
	delete(c.running, name)
}

// replicated sets Replicas on the stream and the buckets, as the README advises for a cluster.
type replicated struct{ jetstream.JetStream }

func (r replicated) CreateStream(ctx context.Context, c jetstream.StreamConfig) (jetstream.Stream, error) {
	c.Replicas = 3
	return r.JetStream.CreateStream(ctx, c)
}

func (r replicated) CreateKeyValue(ctx context.Context, c jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	c.Replicas = 3
	return r.JetStream.CreateKeyValue(ctx, c)
}

// eventually repeats a request until it succeeds. A cluster drops requests during an election.
func (w *testEnv) eventually(request func(context.Context) error) {
	w.t.Helper()
	require.NoError(w.t, retry.Do(w.ctx, func() error {
		ctx, cancel := context.WithTimeout(w.ctx, 2*time.Second)
		defer cancel()
		return request(ctx)
	}))
}

func TestApply_DoesNotMistakeAProposedResultForAStoredOne(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cluster := startCluster(t, "a", "b", "c")
	w := &testEnv{t: t, ctx: ctx, events: new(harness.EventLog)}
	connectTo := func(name string) jetstream.JetStream {
		conn, js, err := queue.Connect(cluster.running[name].ClientURL(), "test")
		require.NoError(t, err)
		t.Cleanup(conn.Close)
		return js
	}
	js := connectTo("a")
	w.eventually(func(ctx context.Context) (err error) {
		w.queue, err = queue.Create(ctx, replicated{js}, "test", 2*time.Second)
		return err
	})
	stored, proposed := queue.Job{ID: "stored"}, queue.Job{ID: "proposed"}
	w.eventually(func(ctx context.Context) error { return w.queue.Publish(ctx, stored, proposed) })

	var first bool
	for range 2 {
		w.eventually(func(ctx context.Context) (err error) {
			first, err = w.queue.Apply(ctx, stored, queue.Effect{})
			return err
		})
	}
	require.False(t, first, "a stored result must count as applied")

	var leader string
	w.eventually(func(context.Context) error {
		for name, s := range cluster.running {
			if s.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "KV_"+w.queue.Effects.Bucket()) {
				leader = name
				return nil
			}
		}
		return errors.New("the bucket of the results has no leader")
	})
	js = connectTo(leader) // the only server that keeps running
	open := func(ctx context.Context) (err error) {
		w.queue, err = queue.Open(ctx, js, "test")
		return err
	}
	w.eventually(open)
	var followers []string
	for name := range cluster.running {
		if name != leader {
			followers = append(followers, name)
			cluster.stop(name)
		}
	}
	// The leader proposes the first write, and reports a conflict with that proposal to the second.
	for attempt := range 2 {
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		_, err := w.queue.Apply(ctx, proposed, queue.Effect{})
		cancel()
		require.Error(t, err, "attempt %d must fail, since no quorum has the result", attempt)
	}

	for _, name := range followers {
		cluster.start(name)
	}
	w.eventually(open) // succeeds once the stream, the consumer and the buckets have leaders
	stop := w.runWorker(w.queue, "anna", time.Second)
	w.eventually(func(ctx context.Context) error { return w.queue.Audit(ctx, []queue.Job{stored, proposed}) })
	stop()
}
