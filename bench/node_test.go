package bench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/bench/baselines"
	"github.com/waitlist-go/waitlist/bench/wire"
	"github.com/waitlist-go/waitlist/pipeline"
)

// nodeShape is a coordinator with three replicas on loopback TCP, all in this process. A frozen replica reads nothing.
type nodeShape struct {
	writers, frozen int
	timeout         time.Duration
	throttle        func(replica int, conn net.Conn) net.Conn // wraps a replica's end; may be nil
}

// backlog is the default of MaxBacklog, or room for twice what is in flight.
func (s nodeShape) backlog() int { return max(4096, 2*s.writers) }

type writeFunc func(context.Context, wire.Write) error

// A startNode serves these connections until ctx ends.
type startNode func(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, s nodeShape) writeFunc

var nodes = []struct {
	name  string
	start startNode
}{
	{"waitlist", pipelineNode(pipeline.Options{})},
	{"Peers", peersNode},
	{"Deadline", pipelineNode(pipeline.Options{Deadline: time.Second})},
	{"window256", pipelineNode(pipeline.Options{MaxInFlight: 256, MaxQueueTime: time.Second})},
	{"plain", handWrittenNode(false)},
	{"yielding", handWrittenNode(true)},
}

func pipelineNode(opts pipeline.Options) startNode {
	opts.Timeout, opts.Logger = time.Hour, slog.New(slog.DiscardHandler)
	return func(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, s nodeShape) writeFunc {
		l := waitlist.New[uint64](waitlist.Options{Timeout: s.timeout, MaxBacklog: s.backlog()})
		for i, conn := range conns {
			peer, opts := waitlist.PeerID(i), opts
			if i < s.frozen && (opts.MaxQueueTime > 0 || opts.Deadline > 0) {
				// In a long outage the replica is behind, and so each Add checks whether the quorum
				// needs it. With the others' limit, the benchmark would end before that.
				opts.MaxQueueTime = 20 * time.Millisecond
			}
			tasks.Go(func() { _ = pipeline.Run(ctx, l, peer, dialOnce(l, peer, conn), opts) })
		}
		return writeToMajority(l)
	}
}

func peersNode(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, s nodeShape) writeFunc {
	l := waitlist.New[uint64](waitlist.Options{Timeout: s.timeout, MaxBacklog: s.backlog()})
	peers := pipeline.NewPeers[wire.Write](l, pipeline.Options{Timeout: time.Hour, Logger: slog.New(slog.DiscardHandler)})
	for i, conn := range conns {
		peers.Start(waitlist.PeerID(i), dialOnce(l, waitlist.PeerID(i), conn))
	}
	tasks.Go(func() {
		<-ctx.Done()
		_ = peers.Shutdown(ctx) // cancels the Runs
		must(peers.Shutdown(context.Background()))
	})
	return writeToMajority(l)
}

func writeToMajority(l *waitlist.WaitingList[uint64]) writeFunc {
	majority := waitlist.Majority(0, 1, 2)
	return func(ctx context.Context, w wire.Write) error {
		_, err := l.Wait(ctx, w.ID, majority, nil, waitlist.SizedMessage(w, w.Size()))
		return err
	}
}

// dialOnce returns a dial that yields conn, and then fails.
func dialOnce(l *waitlist.WaitingList[uint64], peer waitlist.PeerID, conn *wire.Conn) func(context.Context) (pipeline.Conn[wire.Write], error) {
	dialed := false
	return func(context.Context) (pipeline.Conn[wire.Write], error) {
		if dialed {
			return pipeline.Conn[wire.Write]{}, net.ErrClosed
		}
		dialed = true
		return pipeline.Conn[wire.Write]{
			Send: func(batch []wire.Write) error {
				for _, w := range batch {
					conn.Buffer(w)
				}
				return conn.Flush()
			},
			Recv: func() (int, error) {
				ids, err := conn.Responses()
				l.AckBatch(ids, peer)
				return len(ids), err
			},
			Close: conn.Close,
		}, nil
	}
}

func handWrittenNode(yield bool) startNode {
	return func(ctx context.Context, tasks *sync.WaitGroup, conns []*wire.Conn, s nodeShape) writeFunc {
		return baselines.StartNode(ctx, tasks, conns, s.timeout, s.backlog(), yield).Write
	}
}

// start connects a node to its replicas, until the test ends.
func (s nodeShape) start(tb testing.TB, start startNode) writeFunc {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(tb, err)
	defer listener.Close()
	tasks := new(sync.WaitGroup)
	tb.Cleanup(tasks.Wait)
	var conns []*wire.Conn
	for replica := range 3 {
		near, err := net.Dial("tcp", listener.Addr().String())
		require.NoError(tb, err)
		far, err := listener.Accept()
		require.NoError(tb, err)
		tb.Cleanup(func() { far.Close() })
		served := far
		if s.throttle != nil {
			served = s.throttle(replica, far)
		}
		if conns = append(conns, wire.NewConn(near)); replica >= s.frozen {
			tasks.Go(func() { wire.Serve(served) })
		}
	}
	return start(tb.Context(), tasks, conns, s)
}

// measure times writers that each block on one write after another. Each has a context of its own, as a handler does.
func (s nodeShape) measure(b *testing.B, start startNode) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	write, value := s.start(b, start), make([]byte, 100)
	var lastID, rejections atomic.Uint64
	warmUp := uint64(min(b.N, 50_000)) // enough to fill a frozen replica's socket
	var writers sync.WaitGroup
	for range s.writers {
		writers.Go(func() {
			ctx, cancel := context.WithCancel(b.Context())
			defer cancel()
			for id := lastID.Add(1); id <= warmUp+uint64(b.N); id = lastID.Add(1) {
				if id == warmUp {
					b.ResetTimer()
				}
				if n := writeUntilAccepted(ctx, write, wire.Write{ID: id, Value: value}); n > 0 {
					rejections.Add(n) // rare, so the writers do not contend for the counter
				}
			}
		})
	}
	writers.Wait()
	b.StopTimer()
	b.ReportMetric(float64(rejections.Load()), "rejections")
}

// writeUntilAccepted retries a write that is rejected for overload, and returns how often it was.
// On a busy machine the replicas can fall behind, and a node that limits its queue time is then
// right to reject. Any other error panics, and so does a minute of rejections.
func writeUntilAccepted(ctx context.Context, write writeFunc, w wire.Write) (rejections uint64) {
	const maxRejections = 60
	for {
		if err := write(ctx, w); !errors.Is(err, waitlist.ErrFull) || rejections == maxRejections {
			must(err)
			return rejections
		}
		rejections++
		// With a short pause, the retries of thousands of writers would starve the replicas.
		time.Sleep(time.Second)
	}
}

// BenchmarkNode runs on two processors. Give it many more writes than writers with -benchtime.
func BenchmarkNode(b *testing.B) {
	for _, s := range []nodeShape{{writers: 1}, {writers: 64}, {writers: 1024}, {writers: 10_240}, {writers: 64, frozen: 1}, {writers: 1024, frozen: 1}} {
		s.timeout = time.Minute
		for _, n := range nodes {
			b.Run(fmt.Sprintf("writers=%d/frozen=%d/impl=%s", s.writers, s.frozen, n.name), func(b *testing.B) { s.measure(b, n.start) })
		}
	}
}

func TestWriteUntilAccepted_RetriesOnlyARejectionAndNotForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []error{waitlist.ErrFull, waitlist.ErrFull, nil, waitlist.ErrTimeout}
		write := func(context.Context, wire.Write) (err error) {
			err, results = results[0], results[1:]
			return err
		}
		require.EqualValues(t, 2, writeUntilAccepted(t.Context(), write, wire.Write{}))
		require.PanicsWithValue(t, waitlist.ErrTimeout, func() { writeUntilAccepted(t.Context(), write, wire.Write{}) })

		rejectAll := func(context.Context, wire.Write) error { return waitlist.ErrFull }
		require.PanicsWithValue(t, waitlist.ErrFull, func() { writeUntilAccepted(t.Context(), rejectAll, wire.Write{}) })
	})
}

func TestNodes_NeedAMajority(t *testing.T) {
	for _, n := range nodes {
		t.Run(n.name, func(t *testing.T) {
			write := nodeShape{frozen: 1, timeout: time.Hour}.start(t, n.start)
			require.NoError(t, write(t.Context(), wire.Write{ID: 1, Value: []byte("v")}))
			write = nodeShape{frozen: 2, timeout: 50 * time.Millisecond}.start(t, n.start)
			require.ErrorContains(t, write(t.Context(), wire.Write{ID: 1, Value: []byte("v")}), "timed out")
		})
	}
}
