// Makes a call that its peers nack, and converts its error.
package main

import (
	"context"
	"fmt"
	"log"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
)

func main() {
	writes := fanout.New[string](fanout.Config{PreferOutage: true})
	put := func(context.Context, string) (int, error) { return 0, status.Error(codes.AlreadyExists, "key exists") }
	_, err := fanout.Call(context.Background(), writes, []string{"a", "b", "c"}, put,
		fanout.Options[string, int]{Classify: waitlistgrpc.Classify})
	got := status.Convert(waitlistgrpc.Status(err))
	if got.Code() != codes.AlreadyExists || got.Message() != "key exists" {
		log.Fatalf("the client got %v", got)
	}
	fmt.Println("the client got", got.Code())
}
