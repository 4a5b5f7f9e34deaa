package waitlistgrpc_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	pb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
)

var errCause = errors.New("the real cause")

// newCertificate returns a self-signed certificate for the name "replica", and a pool that has it.
func newCertificate(t *testing.T) (tls.Certificate, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{DNSNames: []string{"replica"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	leaf, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, pool
}

func TestDial_UsesMutualTLS(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		certificate, trusted := newCertificate(t)
		config := &tls.Config{
			Certificates: []tls.Certificate{certificate}, RootCAs: trusted,
			ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: trusted,
		}
		h := startHost(t, echo, grpc.Creds(credentials.NewTLS(config)))
		requireEcho(t, h.open(t, grpc.WithTransportCredentials(credentials.NewTLS(config))))

		_, others := newCertificate(t)
		_, _, err := h.dial(t.Context(), grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: others})))
		assert.ErrorContains(t, err, "certificate signed by unknown authority")

		_, err = h.shutdown(time.Second)
		assert.NoError(t, err)
	})
}

func TestDial_HasNoDefaultCredentials(t *testing.T) {
	_, _, err := waitlistgrpc.Dial(t.Context(), inMemory, pb.NewTestServiceClient, pb.TestServiceClient.FullDuplexCall)
	assert.ErrorContains(t, err, "no transport security set")
}

// oldClient and oldStream have the shape of older generated code, such as etcd's.
type (
	oldClient struct{ cc *grpc.ClientConn }
	oldStream struct{ grpc.ClientStream }
)

func newOldClient(cc *grpc.ClientConn) *oldClient { return &oldClient{cc} }

func (c *oldClient) FullDuplexCall(ctx context.Context, opts ...grpc.CallOption) (*oldStream, error) {
	desc := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	stream, err := c.cc.NewStream(ctx, desc, pb.TestService_FullDuplexCall_FullMethodName, opts...)
	if err != nil {
		return nil, err
	}
	return &oldStream{stream}, nil
}

func (s *oldStream) Send(m *request) error { return s.SendMsg(m) }

func (s *oldStream) Recv() (*pb.StreamingOutputCallResponse, error) {
	m := new(pb.StreamingOutputCallResponse)
	return m, s.RecvMsg(m)
}

func TestDial_WorksWithOlderGeneratedCode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		stream, _, err := waitlistgrpc.Dial(ctx, inMemory, newOldClient, (*oldClient).FullDuplexCall, startHost(t, echo).route()...)
		require.NoError(t, err)
		requireEcho(t, stream)
		cancel(errCause)
		_, err = stream.Recv()
		assert.Equal(t, errCause, err)
	})
}

func TestDial_RejectsAConstructorForAnotherType(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		type wrapped struct{ grpc.ClientConnInterface }
		newClient := func(cc wrapped) pb.TestServiceClient { return pb.NewTestServiceClient(cc) }
		_, _, err := waitlistgrpc.Dial(t.Context(), inMemory, newClient, pb.TestServiceClient.FullDuplexCall, plaintext)
		assert.EqualError(t, err, "waitlistgrpc: newClient takes a waitlistgrpc_test.wrapped, but must accept a *grpc.ClientConn")
	})
}

func TestDial_LeavesNoClientOpen(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		var conn *grpc.ClientConn
		newClient := func(cc grpc.ClientConnInterface) pb.TestServiceClient {
			conn = cc.(*grpc.ClientConn)
			return pb.NewTestServiceClient(cc)
		}
		_, hangUp, err := waitlistgrpc.Dial(t.Context(), inMemory, newClient, pb.TestServiceClient.FullDuplexCall, h.route()...)
		require.NoError(t, err)
		require.NoError(t, hangUp())
		synctest.Wait()
		assert.Equal(t, connectivity.Shutdown, conn.GetState(), "after hangUp")
		assert.Zero(t, h.handlers.Load())

		h.server.Stop()
		_, _, err = waitlistgrpc.Dial(t.Context(), inMemory, newClient, pb.TestServiceClient.FullDuplexCall, h.route()...)
		assert.Equal(t, codes.Unavailable, status.Code(err))
		synctest.Wait()
		assert.Equal(t, connectivity.Shutdown, conn.GetState(), "after a failed dial")
	})
}

func TestDial_CallersInterceptorsRunAndDoNotHideTheCause(t *testing.T) {
	tag := func(value string) grpc.StreamClientInterceptor {
		return func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
			open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(metadata.AppendToOutgoingContext(ctx, "tag", value), desc, cc, method, opts...)
		}
	}
	single, chained := grpc.WithStreamInterceptor(tag("single")), grpc.WithChainStreamInterceptor(tag("chained"))
	for name, c := range map[string]struct {
		opts []grpc.DialOption
		want []string
	}{
		"none":    {nil, []string{"context"}},
		"single":  {[]grpc.DialOption{single}, []string{"context", "single"}},
		"chained": {[]grpc.DialOption{chained}, []string{"context", "chained"}},
		"both":    {[]grpc.DialOption{chained, single}, []string{"context", "single", "chained"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				h := startHost(t, func(stream serverStream) error {
					assert.Equal(t, c.want, metadata.ValueFromIncomingContext(stream.Context(), "tag"))
					return echo(stream)
				})
				ctx, cancel := context.WithCancelCause(metadata.AppendToOutgoingContext(t.Context(), "tag", "context"))
				stream, _, err := h.dial(ctx, c.opts...)
				require.NoError(t, err)
				requireEcho(t, stream)
				cancel(errCause)
				_, err = stream.Recv()
				assert.Equal(t, errCause, err)
			})
		})
	}
}

func TestDial_CallersKeepaliveWins(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		stream := h.open(t, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: time.Hour, Timeout: time.Second}))
		h.FreezeExisting()
		took, err := awaitEnd(stream)
		assert.ErrorContains(t, err, "keepalive")
		assert.GreaterOrEqual(t, took, time.Hour)
	})
}

func TestDial_FrozenPeerFailsTheDialWithTheCause(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		h.Freeze()
		canceled, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Second, func() { cancel(errCause) })
		_, _, err := h.dial(canceled)
		assert.Equal(t, errCause, err)

		expiring, stop := context.WithTimeoutCause(t.Context(), time.Second, errCause)
		defer stop()
		_, _, err = h.dial(expiring)
		assert.Equal(t, errCause, err)
	})
}

func TestDial_HandlersStatusComesFromRecv(t *testing.T) {
	for _, code := range []codes.Code{codes.PermissionDenied, codes.Canceled, codes.DeadlineExceeded} {
		inBubble(t, func(t *testing.T) {
			_, err := startHost(t, func(serverStream) error { return status.Error(code, "no") }).open(t).Recv()
			assert.ErrorIs(t, err, status.Error(code, "no"))
		})
	}
}

// With wide windows, the socket fills up before flow control stops the sender. Closing the
// connection then takes gRPC seconds.
func TestDial_HangUpOnADeadSocketDoesNotBlock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo, grpc.InitialWindowSize(16<<20), grpc.InitialConnWindowSize(16<<20))
		stream, hangUp, err := h.dial(t.Context())
		require.NoError(t, err)
		requireEcho(t, stream)
		h.FreezeExisting()
		sent, received := make(chan error), make(chan error)
		go func() {
			var err error
			for err == nil {
				err = stream.Send(withBody(make([]byte, 1<<20)))
			}
			sent <- err
		}()
		go func() {
			_, err := stream.Recv()
			received <- err
		}()
		synctest.Wait()

		start := time.Now()
		assert.NoError(t, hangUp())
		assert.NoError(t, hangUp())
		assert.Equal(t, io.EOF, <-sent)
		assert.Equal(t, context.Canceled, <-received)
		requireEcho(t, h.open(t))
		assert.Zero(t, time.Since(start))
	})
}

func TestDial_PeerThatGoesQuietOnAnIdleStreamIsNoticed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		stream := h.open(t)
		h.Freeze()
		took, err := awaitEnd(stream)
		assert.Equal(t, codes.Unavailable, status.Code(err))
		assert.ErrorContains(t, err, "keepalive")
		assert.Less(t, took, 30*time.Second)
	})
}

func TestDial_ErrorTellsGoAwayFromABrokenSocket(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h := startHost(t, echo)
		errorAfter := func(stop func()) error {
			stream := h.open(t)
			stop()
			time.Sleep(time.Second)
			_, err := stream.Recv()
			assert.Equal(t, codes.Unavailable, status.Code(err))
			return err
		}
		// gRPC's own error comes first if it closes the socket before it cancels the stream.
		assert.Regexp(t, "server is closing the connection|received prior goaway", errorAfter(h.server.GracefulStop))
		h.start()
		assert.ErrorContains(t, errorAfter(h.server.Stop), "error reading from server")
	})
}

// startGRPCProxy starts a proxy that ends HTTP/2 itself, and forwards each stream to backend.
func startGRPCProxy(t *testing.T, backend *host) *host {
	return startHost(t, func(front serverStream) error {
		conn, err := grpc.NewClient(inMemory, backend.route()...)
		if err != nil {
			return err
		}
		defer conn.Close()
		back, err := pb.NewTestServiceClient(conn).FullDuplexCall(front.Context())
		if err != nil {
			return err
		}
		go func() {
			for {
				r, err := front.Recv()
				if err != nil || back.Send(r) != nil {
					return
				}
			}
		}()
		for {
			r, err := back.Recv()
			if err != nil {
				return err
			}
			if err := front.Send(r); err != nil {
				return err
			}
		}
	})
}

func TestDial_GRPCProxyHidesADeadServerUntilRecv(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		backend := startHost(t, echo)
		proxy := startGRPCProxy(t, backend)
		requireEcho(t, proxy.open(t))
		backend.server.Stop()
		_, err := proxy.open(t).Recv()
		assert.Equal(t, codes.Unavailable, status.Code(err))
	})
}

func TestDial_GRPCProxyRespondsToPingsForAFrozenServer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		backend := startHost(t, echo)
		stream := startGRPCProxy(t, backend).open(t)
		backend.Freeze()
		var ended atomic.Bool
		go func() {
			_, err := stream.Recv()
			ended.Store(err != nil)
		}()
		time.Sleep(5 * time.Minute)
		assert.False(t, ended.Load())
	})
}
