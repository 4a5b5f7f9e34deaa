package waitlistgrpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// clientFactory returns a function that creates the client for each attempt of one dial.
func clientFactory(target string, opts []grpc.DialOption) func() (*grpc.ClientConn, error) {
	creds := credentialsIn(opts)
	_, fromXDS := creds.(interface{ UsesXDS() bool }) // a wrapper would hide that method from gRPC
	if creds == nil || fromXDS || creds.Info().SecurityProtocol == "insecure" {
		return func() (*grpc.ClientConn, error) { return grpc.NewClient(target, opts...) }
	}
	guard := handshakeGuard{TransportCredentials: creds, pending: new(sync.Map), first: true}
	return func() (*grpc.ClientConn, error) {
		guarded := append(slices.Clip(opts), grpc.WithTransportCredentials(guard))
		guard.first = false
		return grpc.NewClient(target, guarded...)
	}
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

// handshakeGuard wraps the credentials of one attempt. It fails a further attempt that reaches an
// address where the same dial already has a handshake pending.
//
// A server that accepts connections has not moved, but is busy or frozen. Each further handshake
// would cost it CPU time, even after the caller has left. With many callers, the server would then
// never complete a handshake in time.
type handshakeGuard struct {
	credentials.TransportCredentials
	pending *sync.Map // a set of addresses, which the attempts share
	first   bool      // the first attempt always proceeds, because its failure would fail the dial
}

func (g handshakeGuard) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	address := fmt.Sprint(raw.RemoteAddr())
	if _, taken := g.pending.LoadOrStore(address, nil); taken && !g.first {
		return nil, nil, errors.New("an earlier attempt has a handshake pending at this address")
	}
	// gRPC ends ctx once the connection has failed, or has completed its HTTP/2 handshake too.
	context.AfterFunc(ctx, func() { g.pending.Delete(address) })
	return g.TransportCredentials.ClientHandshake(ctx, authority, raw)
}
