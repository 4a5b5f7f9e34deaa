package quorumrpc_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
)

func testWriteTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 20)
		server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
		replica, err := quorumrpc.New(server, quorumrpc.Config{Cluster: "test", Name: "a"})
		if err != nil {
			t.Fatal(err)
		}
		config := quorumrpc.MethodConfig{Name: "write", List: waitlist.Options{Timeout: time.Minute}}
		quorumrpc.Handle(replica, config, func(ctx context.Context, _ *emptypb.Empty) (*emptypb.Empty, error) {
			<-ctx.Done() // a disk that hangs
			return nil, ctx.Err()
		})
		go server.Serve(listener)
		defer server.Stop()
		defer replica.Shutdown(t.Context())

		// With several replicas, choose the listener by the host.
		dial := func(ctx context.Context, host string) (net.Conn, error) { return listener.DialContext(ctx) }
		caller, err := quorumrpc.New(nil, quorumrpc.Config{
			Cluster: "test", Name: "caller", Members: [][]string{{"a"}},
			Addresses:   map[string]string{"a": "passthrough:///a"},
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials())},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer caller.Shutdown(t.Context())
		write := quorumrpc.Handle[*emptypb.Empty, *emptypb.Empty](caller, config, nil)
		if _, err := write.Do(t.Context(), nil); !errors.Is(err, waitlist.ErrTimeout) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

// With bufconn and synctest, a test runs real nodes in memory, and a timeout takes no real time.
func Example_test() {
	_ = testWriteTimesOut // in your own package, name it TestWriteTimesOut
}
