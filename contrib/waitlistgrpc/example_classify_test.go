package waitlistgrpc_test

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/fanout"
)

// errShedding is the error with which your peers shed load. errors.Is compares the code, the whole
// message and the details of a status. If your peers vary those, test for a part that is constant.
var errShedding = status.Error(codes.ResourceExhausted, "overloaded")

// classifyShedding makes shedding an outage of the peer. Any other ResourceExhausted still blames
// the request, so that one client's quota or size limit does not count against the peers.
func classifyShedding(err error) waitlist.Class {
	if errors.Is(err, errShedding) {
		return 0
	}
	return waitlistgrpc.Classify(err)
}

// The peer of this example returns ResourceExhausted both to shed load and for a quota. Only the
// shedding counts as a failure of the peer. The client gets that code in both cases.
//
// The price is that while another peer is down, shedding reaches the client as Unavailable. Clients
// that retry only that code then add to the overload.
func ExampleClassify() {
	writes := fanout.New[string](fanout.Config{Options: waitlist.Options{TrackPeers: true}})
	defer writes.List().Close()
	opts := fanout.Options[string, int]{Classify: classifyShedding}

	for _, message := range []string{"over quota", "overloaded"} {
		put := func(context.Context, string) (int, error) {
			return 0, status.Error(codes.ResourceExhausted, message)
		}
		_, err := fanout.Call(context.Background(), writes, []string{"a:9095"}, put, opts)
		fmt.Println(waitlistgrpc.Status(err))
		fmt.Println("failures:", writes.Stats().Peers[0].Failures)
	}
	// Output:
	// rpc error: code = ResourceExhausted desc = over quota
	// failures: 0
	// rpc error: code = ResourceExhausted desc = overloaded
	// failures: 1
}
