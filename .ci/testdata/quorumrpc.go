// Runs one replica, and calls it both from its own node and from a node that only calls.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
)

type text = *wrapperspb.StringValue

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	config := quorumrpc.Config{
		Cluster: "test", Name: "a", Members: [][]string{{"a"}}, Addresses: map[string]string{"a": listener.Addr().String()},
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	}
	server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
	replica := must(quorumrpc.New(server, config))
	config.Name = "caller"
	caller := must(quorumrpc.New(nil, config))

	method := quorumrpc.MethodConfig{Name: "greet"}
	local := quorumrpc.Handle(replica, method, func(_ context.Context, name text) (text, error) {
		return wrapperspb.String("hello, " + name.Value), nil
	})
	go server.Serve(listener)
	for _, greet := range []*quorumrpc.Method[text, text]{local, quorumrpc.Handle[text, text](caller, method, nil)} {
		got := must(greet.Do(ctx, wrapperspb.String("quorum")))["a"].GetValue()
		if got != "hello, quorum" {
			log.Fatalf("the replica responded %q", got)
		}
		fmt.Println("the replica responded", got)
	}
	for _, err := range []error{caller.Shutdown(ctx), replica.Shutdown(ctx), waitlistgrpc.Shutdown(ctx, server)} {
		if err != nil {
			log.Fatal(err)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
