package quorumrpc_test

import (
	"context"
	"fmt"
	"hash/crc32"
	"log"
	"maps"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
)

func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	members := []string{"a", "b", "c"}
	listeners, addresses := map[string]net.Listener{}, map[string]string{}
	for _, name := range members {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners[name], addresses[name] = listener, listener.Addr().String()
	}
	save := func(ctx context.Context, row *wrapperspb.StringValue) (*emptypb.Empty, error) {
		return nil, nil // a real handler returns once the row is durable
	}
	var write *quorumrpc.Method[*wrapperspb.StringValue, *emptypb.Empty]
	for _, name := range members { // usually each node is a process of its own
		server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
		node, err := quorumrpc.New(server, quorumrpc.Config{
			Cluster: "orders", Name: name, Addresses: addresses, Members: [][]string{members},
			DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
		})
		if err != nil {
			log.Fatal(err)
		}
		write = quorumrpc.Handle(node, quorumrpc.MethodConfig{Name: "write"}, save)
		go server.Serve(listeners[name])
		defer waitlistgrpc.Shutdown(ctx, server)
		defer node.Shutdown(ctx) // runs first
	}
	responses, err := write.Do(ctx, wrapperspb.String("hello")) // any node can call
	fmt.Println(len(responses), "replicas have the row; error:", err)
	// Output: 2 replicas have the row; error: <nil>
}

// On a hash ring, each key has replicas of its own, so the nodes need no Members.
func ExampleMethod_DoQuorum() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	ring := []string{"a", "b", "c", "d", "e"}
	listeners, addresses := listenOnLoopback(ring...)
	var node *quorumrpc.Node
	var write *quorumrpc.Method[*wrapperspb.StringValue, *emptypb.Empty]
	for _, name := range ring {
		server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
		node = newNode(server, name, addresses)
		write = quorumrpc.Handle(node, quorumrpc.MethodConfig{Name: "write"},
			func(context.Context, *wrapperspb.StringValue) (*emptypb.Empty, error) { return nil, nil })
		go server.Serve(listeners[name])
		defer waitlistgrpc.Shutdown(ctx, server)
		defer node.Shutdown(ctx)
	}

	for _, key := range []string{"apple", "pear"} {
		threeOwners := func(waitlist.Quorum) waitlist.Quorum {
			first := int(crc32.ChecksumIEEE([]byte(key)) % uint32(len(ring))) // read the ring in here
			owners := slices.Concat(ring, ring)[first : first+3]
			return waitlist.All(node.Roster().IDs(owners...)...) // or Majority
		}
		responses, err := write.DoQuorum(ctx, threeOwners, wrapperspb.String(key))
		fmt.Println(key, slices.Sorted(maps.Keys(responses)), err)
	}
	// Output:
	// apple [a d e] <nil>
	// pear [a b c] <nil>
}

// The coordinator of a two-phase commit is no replica, so it has neither a server nor handlers.
func ExampleNew_onlyCalls() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	balances := map[string]int64{"east": 100, "west": 20}
	listeners, addresses := listenOnLoopback("east", "west")
	for name, balance := range balances {
		server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
		bank := newNode(server, name, nil)
		quorumrpc.Handle(bank, quorumrpc.MethodConfig{Name: "prepare"},
			func(_ context.Context, amount *wrapperspb.Int64Value) (*emptypb.Empty, error) {
				if amount.Value > balance {
					return nil, status.Error(codes.FailedPrecondition, "insufficient funds")
				}
				return nil, nil
			})
		go server.Serve(listeners[name])
		defer waitlistgrpc.Shutdown(ctx, server)
		defer bank.Shutdown(ctx)
	}

	coordinator := newNode(nil, "coordinator", addresses)
	defer coordinator.Shutdown(ctx)
	prepare := quorumrpc.Handle[*wrapperspb.Int64Value, *emptypb.Empty](coordinator, quorumrpc.MethodConfig{Name: "prepare"}, nil)
	bothBanks := func(waitlist.Quorum) waitlist.Quorum {
		return waitlist.All(coordinator.Roster().IDs("east", "west")...)
	}
	for _, amount := range []int64{10, 50} {
		_, err := prepare.DoQuorum(ctx, bothBanks, wrapperspb.Int64(amount))
		fmt.Println(amount, err)
	}
	// Output:
	// 10 <nil>
	// 50 waitlist: quorum is unreachable; replica west: rpc error: code = FailedPrecondition desc = insufficient funds
}

func listenOnLoopback(names ...string) (listeners map[string]net.Listener, addresses map[string]string) {
	listeners, addresses = map[string]net.Listener{}, map[string]string{}
	for _, name := range names {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners[name], addresses[name] = listener, listener.Addr().String()
	}
	return listeners, addresses
}

func newNode(server *grpc.Server, name string, addresses map[string]string) *quorumrpc.Node {
	node, err := quorumrpc.New(server, quorumrpc.Config{
		Cluster: "example", Name: name, Addresses: addresses,
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	})
	if err != nil {
		log.Fatal(err)
	}
	return node
}
