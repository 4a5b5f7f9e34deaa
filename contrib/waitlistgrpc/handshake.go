package waitlistgrpc

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// guardHandshakes returns the options for all attempts of one dial: opts, with a handshakeGuard.
func guardHandshakes(opts []grpc.DialOption) []grpc.DialOption {
	creds := credentialsIn(opts)
	_, fromXDS := creds.(interface{ UsesXDS() bool }) // a wrapper would hide that method from gRPC
	if creds == nil || fromXDS || creds.Info().SecurityProtocol == "insecure" {
		return opts
	}
	return append(opts, grpc.WithTransportCredentials(&handshakeGuard{TransportCredentials: creds}))
}

// credentialsIn returns the transport credentials in opts, or nil. Options are opaque, and gRPC
// shows the credentials only to a resolver. This resolver gives no address, so nothing is dialed.
func credentialsIn(opts []grpc.DialOption) (creds credentials.TransportCredentials) {
	r := manual.NewBuilderWithScheme("waitlist")
	r.BuildCallback = func(_ resolver.Target, _ resolver.ClientConn, o resolver.BuildOptions) { creds = o.DialCreds }
	conn, err := grpc.NewClient("waitlist:///", append(slices.Clip(opts), grpc.WithResolvers(r), grpc.WithNoProxy())...)
	if err != nil {
		return nil // the first attempt reports the invalid option
	}
	conn.Connect() // builds the resolver before it returns
	conn.Close()
	return creds
}

// handshakeGuard wraps the credentials of one dial, and allows one pending handshake per address.
//
// A server that accepts connections has not moved, but is busy or frozen. Each further handshake
// would cost it CPU time, even after the caller has left. With many callers, the server would then
// never complete a handshake in time.
type handshakeGuard struct {
	credentials.TransportCredentials
	pending sync.Map // from an address to its *handshake
}

type handshake struct {
	failed chan struct{} // is closed after err is set
	err    error
}

func (g *handshakeGuard) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	address, own := fmt.Sprint(raw.RemoteAddr()), &handshake{failed: make(chan struct{})}
	if other, taken := g.pending.LoadOrStore(address, own); taken {
		// Do not fail yet. This may be the first attempt, whose failure fails the dial.
		raw.Close()
		return nil, nil, other.(*handshake).awaitFailure(ctx)
	}
	// gRPC ends ctx once the connection has failed, or has completed its HTTP/2 handshake too.
	context.AfterFunc(ctx, func() { g.pending.Delete(address) })
	conn, info, err := g.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		own.err = err
		close(own.failed)
	}
	return conn, info, err
}

func (h *handshake) awaitFailure(ctx context.Context) error {
	select {
	case <-h.failed:
		return h.err
	case <-ctx.Done():
		return ctx.Err()
	}
}
