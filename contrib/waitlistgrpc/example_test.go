package waitlistgrpc_test

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
)

func Example() {
	replicas := []string{"a:9095", "b:9095", "c:9095"}

	writes := fanout.New[string](fanout.Config{PreferOutage: true})
	handle := func(ctx context.Context, put func(context.Context, string) (int, error)) error {
		_, err := fanout.Call(ctx, writes, replicas, put, fanout.Options[string, int]{Classify: waitlistgrpc.Classify})
		return waitlistgrpc.Status(err)
	}
	defer writes.List().Close()

	fmt.Println(handle(context.Background(), func(context.Context, string) (int, error) {
		return 0, status.Error(codes.InvalidArgument, "key is too long")
	}))
	fmt.Println(handle(context.Background(), func(_ context.Context, replica string) (int, error) {
		return 0, status.Errorf(codes.Unavailable, "dial %s: connection refused", replica)
	}))
	// Output:
	// rpc error: code = InvalidArgument desc = key is too long
	// rpc error: code = Unavailable desc = quorum is unreachable
}
