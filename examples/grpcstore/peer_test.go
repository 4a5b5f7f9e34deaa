package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/test/bufconn"

	pb "github.com/waitlist-go/waitlist/examples/grpcstore/storepb"
	"github.com/waitlist-go/waitlist/internal/kit/relay"
)

// serveNode serves an empty node on l until the test ends. The server has gRPC's default policy for
// pings, and runs before at the start of each RPC.
func serveNode(t *testing.T, l net.Listener, before fault) {
	h := new(host)
	h.inject(before)
	server := grpc.NewServer(grpc.UnaryInterceptor(h.intercept))
	pb.RegisterReplicaServer(server, h)
	go server.Serve(l)
	t.Cleanup(server.Stop)
}

// dialWith returns a client of dial whose connections come from connect.
func dialWith(t *testing.T, connect func() (net.Conn, error)) pb.ReplicaClient {
	dialer := func(context.Context, string) (net.Conn, error) { return connect() }
	conn := must(dial("passthrough:node", grpc.WithContextDialer(dialer)))
	t.Cleanup(func() { conn.Close() })
	return pb.NewReplicaClient(conn)
}

func TestRecoveredNodeDoesNotWaitOutALongBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		serveNode(t, l, healthy)
		recovery := time.Now().Add(10 * time.Minute)
		client := dialWith(t, func() (net.Conn, error) {
			if time.Now().Before(recovery) {
				return nil, net.ErrClosed
			}
			return l.Dial()
		})
		must(client.Read(t.Context(), &pb.GetRequest{}, grpc.WaitForReady(true)))
		require.Less(t, time.Since(recovery), 2*time.Second)
	})
}

func TestDial_UsesTheCredentialsOfTheCaller(t *testing.T) {
	web := httptest.NewUnstartedServer(nil) // only for its certificate and its TLS config
	web.EnableHTTP2 = true
	web.StartTLS()
	web.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(web.Certificate())
	withTLS := grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: trusted}))

	plaintext := must(net.Listen("tcp", "127.0.0.1:0"))
	encrypted := tls.NewListener(must(net.Listen("tcp", "127.0.0.1:0")), web.TLS)
	serveNode(t, plaintext, healthy)
	serveNode(t, encrypted, healthy)
	read := func(l net.Listener, opts ...grpc.DialOption) error {
		conn := must(dial(l.Addr().String(), opts...))
		defer conn.Close()
		_, err := pb.NewReplicaClient(conn).Read(t.Context(), &pb.GetRequest{})
		return err
	}
	assert.NoError(t, read(encrypted, withTLS))
	assert.ErrorContains(t, read(plaintext, withTLS), "handshake", "dial must not fall back to plaintext")
	assert.NoError(t, read(plaintext), "the default must be plaintext")
}

func TestDial_SlowRPCSurvivesADefaultServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		serveNode(t, l, delay(time.Hour))
		_, err := dialWith(t, l.Dial).Read(t.Context(), &pb.GetRequest{})
		require.NoError(t, err)
	})
}

func TestDial_ReplacesADeadConnectionBehindAProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back, front := bufconn.Listen(1<<20), bufconn.Listen(1<<20)
		serveNode(t, back, healthy)
		client := dialWith(t, front.Dial)
		proxy := relay.Start(t, front, back.Dial)
		read := func() codes.Code {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return code(client.Read(ctx, &pb.GetRequest{}))
		}
		require.Equal(t, codes.OK, read())

		proxy.FreezeExisting()
		died := time.Now()
		require.Equal(t, codes.DeadlineExceeded, read())
		for read() != codes.OK {
			require.Less(t, time.Since(died), 7*time.Minute, "the client still uses the dead connection")
			time.Sleep(time.Second)
		}
	})
}
