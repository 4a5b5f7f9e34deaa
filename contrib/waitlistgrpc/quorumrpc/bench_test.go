package quorumrpc_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
)

// The benchmarks run all replicas in this process, on loopback TCP. The handlers store nothing.

type (
	value   = *wrapperspb.BytesValue
	nothing = *emptypb.Empty
)

// benchTimeout is long, so that no call of a thousand blocked writers is rejected.
const benchTimeout = 10 * time.Second

// A testbed has a listener for each replica. The first replica is the caller's own.
type testbed struct {
	*testing.B
	names     []string
	listeners map[string]net.Listener
	addresses map[string]string
	traced    bool
	frozen    string       // the name of a replica that will freeze, if any
	handled   atomic.Int64 // by all replicas
}

func newTestbed(b *testing.B, names ...string) *testbed {
	bed := &testbed{B: b, names: names}
	bed.listeners, bed.addresses = listenOnLoopback(names...)
	b.Cleanup(func() { bed.listeners[names[0]].Close() }) // the baselines start no server on it
	return bed
}

func (bed *testbed) handle(context.Context, value) (nothing, error) {
	bed.handled.Add(1)
	return &emptypb.Empty{}, nil
}

// serve starts a remote replica of a baseline, and returns a connection to that replica.
func (bed *testbed) serve(name string, service *grpc.ServiceDesc, opts ...grpc.ServerOption) *grpc.ClientConn {
	server := grpc.NewServer(opts...)
	server.RegisterService(service, nil)
	go server.Serve(bed.listeners[name])
	bed.Cleanup(server.Stop)
	conn, err := grpc.NewClient(bed.addresses[name], plaintext)
	require.NoError(bed, err)
	bed.Cleanup(func() { conn.Close() })
	return conn
}

// A traced call has this header, which one interceptor reads on each replica.
const traceKey, traceValue = "traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func readTrace(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if len(metadata.ValueFromIncomingContext(ctx, traceKey)) != 1 {
		return nil, errors.New("no trace")
	}
	return next(ctx, request)
}

func (bed *testbed) callContext() context.Context {
	if bed.traced {
		return metadata.AppendToOutgoingContext(context.Background(), traceKey, traceValue)
	}
	return context.Background()
}

// A writeFunc returns once a majority has handled the value.
type writeFunc func(value) error

// A startFunc starts the replicas of a testbed, and returns a write through the first one.
type startFunc func(*testbed) writeFunc

// startUnary is the usual baseline: a goroutine and a unary RPC for each replica. Like quorumrpc,
// it lets a slower replica finish a write that has succeeded. The local replica is a plain function
// call, without the interceptor.
func startUnary(bed *testbed) writeFunc {
	var opts []grpc.ServerOption
	if bed.traced {
		opts = append(opts, grpc.UnaryInterceptor(readTrace))
	}
	handler := func(ctx context.Context, v any) (any, error) { return bed.handle(ctx, v.(value)) }
	service := grpc.ServiceDesc{ServiceName: "Store", Methods: []grpc.MethodDesc{{
		MethodName: "Write",
		Handler: func(_ any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			var v wrapperspb.BytesValue
			if err := decode(&v); err != nil {
				return nil, err
			}
			if interceptor != nil {
				return interceptor(ctx, &v, &grpc.UnaryServerInfo{FullMethod: "/Store/Write"}, handler)
			}
			return bed.handle(ctx, &v)
		},
	}}}
	replicas := []func(context.Context, value) (nothing, error){bed.handle}
	for _, name := range bed.names[1:] {
		conn := bed.serve(name, &service, opts...)
		replicas = append(replicas, func(ctx context.Context, v value) (nothing, error) {
			var reply emptypb.Empty
			return &reply, conn.Invoke(ctx, "/Store/Write", v, &reply)
		})
	}
	return func(v value) error {
		ctx, results := bed.callContext(), make(chan error, len(replicas))
		for _, replica := range replicas {
			go func() {
				ctx, cancel := context.WithTimeout(ctx, benchTimeout)
				defer cancel()
				_, err := replica(ctx, v)
				results <- err
			}()
		}
		for acks, failures := 0, 0; acks <= len(replicas)/2; {
			if err := <-results; err == nil {
				acks++
			} else if failures++; failures > (len(replicas)-1)/2 {
				return err
			}
		}
		return nil
	}
}

// startNodes returns a startFunc whose write uses that many methods in turn. Only the first node
// calls.
func startNodes(methods int) startFunc {
	return func(bed *testbed) writeFunc {
		var writes []*quorumrpc.Method[value, nothing]
		for i, name := range bed.names {
			config := quorumrpc.Config{Cluster: "bench", Name: name, DialOptions: []grpc.DialOption{plaintext}}
			if i == 0 {
				config.Addresses, config.Members = bed.addresses, [][]string{bed.names}
			}
			if bed.traced {
				config.MetadataKeys, config.Interceptors = []string{traceKey}, []grpc.UnaryServerInterceptor{readTrace}
			}
			server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
			n, err := quorumrpc.New(server, config)
			require.NoError(bed, err)
			for m := range methods {
				config := quorumrpc.MethodConfig{Name: fmt.Sprint(m), List: waitlist.Options{Timeout: benchTimeout}}
				writes = append(writes, quorumrpc.Handle(n, config, bed.handle))
			}
			go server.Serve(bed.listeners[name])
			bed.Cleanup((&node{Node: n, server: server}).kill)
		}
		for _, write := range writes[:methods] {
			_, err := write.DoQuorum(bed.callContext(), all, nil)
			require.NoError(bed, err)
		}
		var turn atomic.Uint64
		return func(v value) error {
			_, err := writes[turn.Add(1)%uint64(methods)].Do(bed.callContext(), v)
			return err
		}
	}
}

// measure makes b.N writes of that size, from writers that each block on one after another. It also
// reports how many handlers ran meanwhile, since a replica that misses writes saves work.
func (bed *testbed) measure(write writeFunc, writers, size int) {
	b, v := bed.B, wrapperspb.Bytes(make([]byte, size))
	writeAll := func(n int) {
		var started atomic.Int64
		var group sync.WaitGroup
		for range writers {
			group.Go(func() {
				for started.Add(1) <= int64(n) && assert.NoError(b, write(v)) {
				}
			})
		}
		group.Wait()
	}
	writeAll(max(2*writers, 200))
	bed.handled.Store(0)
	b.ResetTimer()
	writeAll(b.N)
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
	b.ReportMetric(float64(bed.handled.Load())/float64(b.N), "handlers/call")
}

var implementations = []struct {
	name  string
	start startFunc
}{{"quorumrpc", startNodes(1)}, {"unary", startUnary}, {"stream", startStream}}

// BenchmarkCalls needs -benchtime 3s or more. In a shorter run, each of very many writers makes
// only a call or two.
func BenchmarkCalls(b *testing.B) {
	for _, s := range []struct {
		size, writers int
		frozen        bool
	}{
		{100, 1, false}, {100, 64, false}, {100, 1024, false}, {100, 10240, false},
		{64 << 10, 1, false}, {64 << 10, 64, false}, {64 << 10, 1024, false},
		{100, 1, true}, {100, 64, true}, {100, 1024, true},
	} {
		for _, impl := range implementations {
			b.Run(fmt.Sprintf("size=%d/writers=%d/frozen=%v/impl=%s", s.size, s.writers, s.frozen, impl.name), func(b *testing.B) {
				bed, freeze := newTestbed(b, abc...), func() {}
				if s.frozen {
					front, err := net.Listen("tcp", "127.0.0.1:0")
					require.NoError(b, err)
					back := bed.addresses["c"]
					bed.frozen, bed.addresses["c"] = "c", front.Addr().String()
					freeze = relay.Start(b, front, func() (net.Conn, error) { return net.Dial("tcp", back) }).Freeze
				}
				write := impl.start(bed)
				require.NoError(b, write(nil))
				freeze()
				bed.measure(write, s.writers, s.size)
			})
		}
	}
}

// BenchmarkMetadata shows what a trace header and one interceptor cost 64 writers of 100 bytes.
func BenchmarkMetadata(b *testing.B) {
	for _, traced := range []bool{false, true} {
		for _, impl := range implementations[:2] { // the stream has no headers for a single call
			b.Run(fmt.Sprintf("traced=%v/impl=%s", traced, impl.name), func(b *testing.B) {
				bed := newTestbed(b, abc...)
				bed.traced = traced
				b.ReportAllocs()
				bed.measure(impl.start(bed), 64, 100)
			})
		}
	}
}

// BenchmarkSize shows how the cost grows with the cluster. Each method has 16 writers. The memory
// is what both ends allocate to open a stream.
func BenchmarkSize(b *testing.B) {
	for _, s := range []struct{ replicas, methods int }{{3, 1}, {30, 1}, {3, 10}, {30, 10}} {
		b.Run(fmt.Sprintf("replicas=%d/methods=%d", s.replicas, s.methods), func(b *testing.B) {
			var names []string
			for i := range s.replicas {
				names = append(names, fmt.Sprint(i))
			}
			bed := newTestbed(b, names...)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			write := startNodes(s.methods)(bed)
			runtime.ReadMemStats(&after)
			bed.measure(write, 16*s.methods, 100)
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*s.replicas), "ns/replica")
			b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/float64(1024*s.replicas*s.methods), "KiB/stream")
		})
	}
}
