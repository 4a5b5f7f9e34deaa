package waitlistgrpc

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

// handshakeTimeout replaces gRPC's two minutes. A server cannot stop while a handshake is pending.
const handshakeTimeout = 10 * time.Second

// ServerOptions returns the options of a server whose clients use [Dial]. Append your own:
//
//	server := grpc.NewServer(append(waitlistgrpc.ServerOptions(), grpc.Creds(creds))...)
//
// With these options the server permits Dial's keepalive pings, drops a client that stops
// responding to pings, and gives up on a handshake that takes too long. A server or proxy that does
// not permit a ping every 10 seconds drops idle streams. gRPC's log on the client then says
// "too_many_pings".
//
// A later keepalive option replaces all the fields of ours. So if you pass [grpc.KeepaliveParams]
// to set MaxConnectionAge, also set Time and Timeout. Set MaxConnectionAgeGrace too, because gRPC
// does not ping a connection that is older than MaxConnectionAge. The client must replace each such
// connection. While it reconnects, a healthy replica misses the writes that succeed without it.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		// Half the interval, because the network can deliver two pings closer than they were sent.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingInterval / 2}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingInterval, Timeout: pingTimeout}),
		grpc.ConnectionTimeout(handshakeTimeout),
	}
}

// Shutdown stops server gracefully, and returns nil once all its handlers have returned. The
// clients of [Dial] leave promptly, unless they are frozen.
//
// If ctx ends first, Shutdown returns an error that matches ctx.Err(), and the remaining clients
// are cut off in the background. Handlers may then still be running. Before you close a store that
// the handlers use, wait for them by calling Shutdown again with a new context.
//
// A client that connects and sends nothing leaves its handshake pending. Shutdown still returns
// when ctx ends, but gRPC continues to serve the other clients until that handshake times out.
func Shutdown(ctx context.Context, server *grpc.Server) error {
	stopped := make(chan struct{})
	go func() {
		server.GracefulStop()
		close(stopped)
	}()
	select {
	case <-stopped:
		return nil
	case <-ctx.Done():
		// Stop can block too, so it runs in the background. It waits for pending handshakes. If the
		// server has the option grpc.WaitForHandlers, Stop also waits for the handlers.
		go server.Stop()
		return fmt.Errorf("waitlistgrpc: shutdown is cutting off the remaining clients: %w", ctx.Err())
	}
}
