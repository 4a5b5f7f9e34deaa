package waitlistgrpc_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/internal/kit/finite"
	"github.com/waitlist-go/waitlist/internal/kit/quick"
)

// move is a replica that has left the address "old", which drops packets, for the address "new".
// It is also the resolver of the replica's name. Its times count from the start of the dial.
type move struct {
	renamed   time.Duration // when the name begins to resolve to the new address
	listening time.Duration // when the new address stops refusing connections
	lookup    time.Duration // how long each lookup takes
	handshake time.Duration // how long each connection to the new address takes
	frozen    bool          // the old address accepts connections, but reads nothing

	start   time.Time
	pending atomic.Int64 // the connections that wait for a packet
}

func (*move) Scheme() string                        { return "move" }
func (*move) ResolveNow(resolver.ResolveNowOptions) {}
func (*move) Close()                                {}

func (m *move) Build(_ resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	address := "old"
	if time.Since(m.start) >= m.renamed {
		address = "new"
	}
	go func() {
		time.Sleep(m.lookup)
		_ = cc.UpdateState(resolver.State{Addresses: []resolver.Address{{Addr: address}}}) // the client may be closed
	}()
	return m, nil
}

func (m *move) dial(ctx context.Context, h *host, opts ...grpc.DialOption) (clientStream, func() error, error) {
	m.start = time.Now()
	dialer := func(ctx context.Context, address string) (net.Conn, error) {
		m.pending.Add(1)
		defer m.pending.Add(-1)
		if address == "old" && m.frozen {
			conn, _ := net.Pipe() // its RemoteAddr differs from that of the host
			return conn, nil
		}
		delay := time.Hour
		if address == "new" {
			if time.Since(m.start) < m.listening {
				return nil, errCause
			}
			delay = m.handshake + time.Millisecond
		}
		select {
		case <-time.After(delay):
			return h.front.DialContext(ctx)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	opts = append([]grpc.DialOption{plaintext, grpc.WithResolvers(m), grpc.WithContextDialer(dialer)}, opts...)
	return waitlistgrpc.Dial(ctx, "move:///replica", pb.NewTestServiceClient, pb.TestServiceClient.FullDuplexCall, opts...)
}

// startTLSHost returns a host that calls onHello in each TLS handshake, and its clients' option.
func startTLSHost(t *testing.T, onHello func()) (*host, grpc.DialOption) {
	certificate, trusted := newCertificate(t)
	creds := credentials.NewTLS(&tls.Config{RootCAs: trusted, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		onHello()
		return &certificate, nil
	}})
	return startHost(t, echo, grpc.Creds(creds)), grpc.WithTransportCredentials(creds)
}

func TestDial_FollowsAReplicaWhoseOldAddressDropsPackets(t *testing.T) {
	const second = time.Second
	for name, m := range map[string]*move{
		"name changes soon":           {renamed: second / 2},
		"name changes late":           {renamed: 8 * second},
		"old server is frozen":        {renamed: 3 * second, frozen: true},
		"new address refuses a while": {renamed: second, listening: 4 * second},
		"slow handshake":              {renamed: 2 * second, handshake: 3 * second},
		"slow lookup":                 {renamed: 2 * second, lookup: 3 * second},
		"no move, slow handshake":     {handshake: 9 * second},
		"no move, slow lookup":        {lookup: 15 * second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				h, secure := startTLSHost(t, func() {})
				opens := 0
				count := func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
					open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
					opens++
					return open(ctx, desc, cc, method, opts...)
				}
				idle := grpc.WithIdleTimeout(2 * second) // must not end an attempt that is slow
				stream, _, err := m.dial(t.Context(), h, grpc.WithStreamInterceptor(count), idle, secure)
				require.NoError(t, err)
				assert.Less(t, time.Since(m.start), max(m.renamed, m.listening)+m.lookup+m.handshake+second)
				synctest.Wait()
				assert.Zero(t, m.pending.Load(), "the other attempts have ended")
				time.Sleep(time.Minute)
				requireEcho(t, stream)
				assert.Equal(t, 1, opens)
				assert.EqualValues(t, 1, h.streams.Load())
			})
		})
	}
}

func TestDial_DoesNotFloodABusyServerWithHandshakes(t *testing.T) {
	for name, c := range map[string]struct {
		callers      int
		cost, freeze time.Duration // of the server's processor
	}{
		"few":    {5, 400 * time.Millisecond, 15 * time.Second},
		"frozen": {60, 20 * time.Millisecond, 15 * time.Second},
		"many":   {600, 8 * time.Millisecond, 0},
	} {
		t.Run(name, func(t *testing.T) {
			quick.SkipAllBut(t, "few")
			inBubble(t, func(t *testing.T) {
				const dialTimeout = 10 * time.Second // the default of package pipeline
				var handshakes atomic.Int64
				// With the extra microsecond, no handshake completes at the very instant at which a
				// further attempt begins. That attempt would race with the end of its dial.
				cpu := finite.NewServer(1 / (c.cost + time.Microsecond).Seconds())
				h, secure := startTLSHost(t, func() {
					handshakes.Add(1)
					_ = cpu.Serve(t.Context(), 1) // fails only after the test
				})
				cpu.Freeze(c.freeze)
				dials := 1 + int(c.freeze/dialTimeout) // of each caller
				var callers sync.WaitGroup
				for range c.callers {
					callers.Go(func() {
						var err error
						for range dials {
							ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
							_, _, err = h.dial(ctx, secure)
							cancel()
						}
						assert.NoError(t, err)
					})
				}
				callers.Wait()
				assert.EqualValues(t, dials*c.callers, handshakes.Load())
			})
		})
	}
}

// The first attempt has lost a packet, so it reaches the server after the second.
func TestDial_OvertakenAttemptSharesTheResultOfThePendingHandshake(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var attempts, handshakes atomic.Int64
		h, secure := startTLSHost(t, func() {
			handshakes.Add(1)
			time.Sleep(3 * time.Second)
		})
		lossy := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			if attempts.Add(1) == 1 {
				time.Sleep(2 * time.Second)
			}
			return h.front.DialContext(ctx)
		})
		requireEcho(t, h.open(t, secure, lossy))
		assert.EqualValues(t, 1, handshakes.Load())

		attempts.Store(0)
		_, others := newCertificate(t)
		_, _, err := h.dial(t.Context(), lossy, grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: others})))
		assert.ErrorContains(t, err, "certificate signed by unknown authority")
	})
}

func TestDial_LeavesTheRedialOfADrainingServerToItsCaller(t *testing.T) {
	const settings, goAway = "\x00\x00\x00\x04\x00\x00\x00\x00\x00", "\x00\x00\x08\x07\x00\x00\x00\x00\x00"
	inBubble(t, func(t *testing.T) {
		var connections atomic.Int64
		draining := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			time.Sleep(time.Millisecond)
			connections.Add(1)
			client, server := net.Pipe()
			go io.Copy(io.Discard, server)
			go server.Write(append([]byte(settings+goAway), make([]byte, 8)...)) // no stream, and no error
			return client, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		stream, _, err := startHost(t, echo).dial(ctx, draining)
		if err == nil { // the stream has opened between the two frames
			_, err = stream.Recv()
		}
		assert.Equal(t, codes.Unavailable, status.Code(err), err)
		assert.Less(t, connections.Load(), int64(16), "gRPC redials for a stream that has just opened")
	})
}

func TestDial_AttemptsThatHangDoNotPileUp(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		m := &move{renamed: time.Hour}
		time.AfterFunc(100*time.Second, func() { assert.LessOrEqual(t, m.pending.Load(), int64(15)) })
		patient := grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 2 * time.Minute})
		_, _, err := m.dial(t.Context(), startHost(t, echo), patient)
		assert.Equal(t, codes.Unavailable, status.Code(err))
		assert.Equal(t, 2*time.Minute, time.Since(m.start))
		synctest.Wait()
		assert.Zero(t, m.pending.Load())
	})
}

func TestDial_TargetThatNoResolverAcceptsFailsAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		start := time.Now()
		_, _, err := waitlistgrpc.Dial(t.Context(), "dns:///replica:", pb.NewTestServiceClient, pb.TestServiceClient.FullDuplexCall, plaintext)
		assert.ErrorContains(t, err, "missing port")
		assert.Zero(t, time.Since(start))
	})
}
