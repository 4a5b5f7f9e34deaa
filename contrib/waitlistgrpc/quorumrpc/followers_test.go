package quorumrpc_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
)

// A replica that cannot be dialed opens the sockets itself, and serves gRPC on them. The name that
// it sends only routes a socket. TLS and the greeting then run on that socket as on any other.

// outgoingListener is the listener of such a replica. It keeps one spare socket open at the leader,
// and returns that socket from Accept when the leader begins to use it.
type outgoingListener struct {
	ctx  context.Context
	end  context.CancelFunc
	name string // one word
	dial func(context.Context) (net.Conn, error)
}

func (l outgoingListener) Accept() (net.Conn, error) {
	for l.ctx.Err() == nil {
		if conn, err := l.offer(); err == nil {
			return conn, nil
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil, net.ErrClosed
}

func (l outgoingListener) offer() (net.Conn, error) {
	ctx, cancel := context.WithTimeout(l.ctx, spareLifetime)
	defer cancel()
	conn, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}
	keep := context.AfterFunc(ctx, func() { conn.Close() })
	if _, err := fmt.Fprintln(conn, l.name); err != nil {
		return nil, err
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil || !keep() {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l outgoingListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l outgoingListener) Close() error {
	l.end()
	return nil
}

const spareLifetime = 30 * time.Second // in case the other end is gone

// acceptFollowers returns the leader's dialer, whose addresses have the form "passthrough:///name".
func acceptFollowers(listener net.Listener, names ...string) grpc.DialOption {
	spares := map[string]chan net.Conn{}
	for _, name := range names {
		spares[name] = make(chan net.Conn)
	}
	route := func(conn net.Conn) {
		ctx, cancel := context.WithTimeout(context.Background(), spareLifetime)
		defer cancel()
		keep := context.AfterFunc(ctx, func() { conn.Close() })
		var name string
		if _, err := fmt.Fscanf(conn, "%256s\n", &name); err != nil {
			return
		}
		select {
		case spares[name] <- conn: // never for an unknown name
			keep()
		case <-ctx.Done():
		}
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go route(conn)
		}
	}()
	return grpc.WithContextDialer(func(ctx context.Context, name string) (net.Conn, error) {
		for {
			select {
			case conn := <-spares[name]:
				if _, err := conn.Write([]byte{0}); err == nil {
					return conn, nil
				}
				conn.Close()
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	})
}

func TestFollowersCanDialTheLeader(t *testing.T) {
	run(t, func(c *cluster) {
		door := bufconn.Listen(socketBuffer)
		defer door.Close()
		config := c.nodeConfig("a")
		config.DialOptions = []grpc.DialOption{plaintext, acceptFollowers(door, "b", "c")}
		leader := c.startWith(config)

		c.members = nil
		follow := func(name string) *node {
			ctx, end := context.WithCancel(c.Context())
			follower := c.start(name)[0]
			go follower.server.Serve(outgoingListener{ctx, end, name, door.DialContext})
			return follower
		}
		b, _ := follow("b"), follow("c")
		for range 2 {
			time.Sleep(45 * time.Second)
			require.NoError(c, leader.putAll("row"))
			b.kill()
			assert.NoError(c, leader.put("row"))
			b = follow("b")
		}
	})
}
