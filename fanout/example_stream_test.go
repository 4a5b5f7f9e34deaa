package fanout_test

import (
	"context"
	"fmt"

	"github.com/waitlist-go/waitlist/fanout"
)

// stream stands in for a gRPC client stream.
type stream struct {
	ctx   context.Context
	close context.CancelFunc
	keep  func() bool
}

// openStreams returns need open streams, which the caller closes, or an error. It closes every other stream as soon as
// that is known to be unused. Settled would be too late for that, since it waits for the slowest RPC.
//
// A stream must end with the context that it was dialed with.
func openStreams(ctx context.Context, g *fanout.Group[string], peers []string, need int, dial func(context.Context, string) error) ([]stream, error) {
	unused, closeUnused := context.WithCancel(context.Background())
	defer closeUnused()

	open := func(rpcCtx context.Context, peer string) (stream, error) {
		streamCtx, cancel := context.WithCancel(ctx) // rpcCtx ends when open returns
		untie := context.AfterFunc(rpcCtx, cancel)
		err := dial(streamCtx, peer) // client.Query(streamCtx, request)
		if !untie() {
			err = rpcCtx.Err()
		}
		return stream{streamCtx, cancel, context.AfterFunc(unused, cancel)}, err
	}
	replies, err := fanout.Call(ctx, g, peers, open, fanout.Options[string, stream]{Need: need, CancelUnused: true})
	if err != nil {
		return nil, err
	}
	var streams []stream
	for _, r := range replies {
		r.Value.keep()
		streams = append(streams, r.Value)
	}
	return streams, nil
}

// A stream outlives the RPC that opens it, so it needs its own context.
func ExampleCall_stream() {
	queries := fanout.New[string](fanout.Config{})
	dial := func(ctx context.Context, peer string) error { return nil }
	streams, err := openStreams(context.Background(), queries, []string{"a", "b", "c"}, 2, dial)
	for _, s := range streams {
		fmt.Println("still open:", s.ctx.Err() == nil)
		s.close()
	}
	fmt.Println(err)
	// Output:
	// still open: true
	// still open: true
	// <nil>
}
