package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/worker/internal/harness"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

// The test binary also serves as the worker process.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == "work":
		main()
		return
	case len(os.Args) > 1 && os.Args[1] == "scenario":
		os.Args = slices.Delete(os.Args, 1, 2)
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

// A testEnv is a server with one queue, and workers that can be stopped and killed.
type testEnv struct {
	t      *testing.T
	ctx    context.Context // ends when the test has failed by taking too long
	url    string
	conn   *nats.Conn
	queue  *queue.Queue
	events *harness.EventLog
	sent   int // jobs
}

func newTestEnv(t *testing.T, timeout time.Duration) *testEnv {
	t.Parallel() // they mostly wait
	w := &testEnv{t: t, events: new(harness.EventLog)}
	var cancel context.CancelFunc
	w.ctx, cancel = context.WithTimeout(t.Context(), 25*time.Second)
	t.Cleanup(cancel)
	server, err := harness.StartServer(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { harness.StopServer(server) })
	w.url = server.ClientURL()
	w.conn = w.connect()
	w.queue = w.open(w.conn, timeout)
	return w
}

func (w *testEnv) connect() *nats.Conn {
	conn, _, err := queue.Connect(w.url, "test")
	require.NoError(w.t, err)
	w.t.Cleanup(conn.Close)
	return conn
}

// open opens the queue, after creating it if timeout is positive.
func (w *testEnv) open(conn *nats.Conn, timeout time.Duration) (q *queue.Queue) {
	js, err := jetstream.New(conn)
	require.NoError(w.t, err)
	if timeout > 0 {
		q, err = queue.Create(w.ctx, js, "test", timeout)
	} else {
		q, err = queue.Open(w.ctx, js, "test")
	}
	require.NoError(w.t, err)
	return q
}

// start runs a worker as a process.
func (w *testEnv) start(name string, grace time.Duration) *child.Process {
	w.t.Helper()
	p, err := harness.StartWorker(w.events, name, w.url, w.queue.Name, grace)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = p.Kill() })
	return p
}

func (w *testEnv) await(who, what string, n int) {
	w.t.Helper()
	require.NoError(w.t, w.events.Await(w.ctx, who, what, n), "%s: %s", who, what)
}

// send puts jobs with these durations into the queue.
func (w *testEnv) send(takes ...time.Duration) (jobs []queue.Job) {
	w.t.Helper()
	for _, d := range takes {
		jobs = append(jobs, queue.Job{ID: fmt.Sprintf("job-%04d", w.sent), Takes: d})
		w.sent++
	}
	require.NoError(w.t, w.queue.Publish(w.ctx, jobs...))
	return jobs
}

// finished waits until the queue is empty.
func (w *testEnv) finished() {
	w.t.Helper()
	require.NoError(w.t, w.queue.AwaitEmpty(w.ctx))
}

// verify checks that each job was applied once, and that no delivery got two replies.
func (w *testEnv) verify(jobs []queue.Job) {
	w.t.Helper()
	require.NoError(w.t, w.queue.Audit(w.ctx, jobs))
	claimed, applied := map[string]int{}, map[string]int{}
	type delivery struct {
		seq, n uint64
		what   string
	}
	once := map[delivery]bool{}
	for _, r := range w.events.All("", "") {
		switch r.What {
		case "claimed":
			claimed[r.Job]++
		case "done", "returned":
			d := delivery{r.Seq, r.Delivery, "ended"}
			require.False(w.t, once[d], "%s: delivery %d was answered twice", r.Job, r.Delivery)
			once[d] = true
			if r.Note == "applied" {
				applied[r.Job]++
			}
		case "trouble":
			require.Fail(w.t, "trouble", "%s: %s", r.Worker, r.Note)
		}
	}
	for _, j := range jobs {
		require.Positive(w.t, claimed[j.ID], "%s was never processed", j.ID)
		require.LessOrEqual(w.t, applied[j.ID], 1, "%s was applied twice", j.ID)
	}
}

func repeat(n int, d time.Duration) []time.Duration {
	return slices.Repeat([]time.Duration{d}, n)
}

// notes formats events for a failure message.
func notes(records []harness.Record) string {
	var b strings.Builder
	for _, r := range records {
		fmt.Fprintf(&b, "%s %s %s %d/%d %s\n", r.Worker, r.What, r.Job, r.Seq, r.Delivery, r.Note)
	}
	return b.String()
}
