package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

// drain waits for the stragglers and Settled callbacks of a group, as a server does before it exits.
func drain(g *fanout.Group[string]) {
	_ = g.List().Shutdown(context.Background()) // fails only if its context ends
	<-g.List().Done()
}

// A read returns the replies of a majority.
func ExampleCall() {
	ctx := context.Background()
	reads := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: 2 * time.Second}})

	get := func(ctx context.Context, addr string) (string, error) {
		return "row", nil // your gRPC or HTTP call to addr
	}
	replies, err := fanout.Call(ctx, reads, []string{"a:9095", "b:9095", "c:9095"}, get,
		fanout.Options[string, string]{Hedge: 10 * time.Millisecond, CancelUnused: true})

	fmt.Println(len(replies), "replies, error:", err)
	// Output: 2 replies, error: <nil>
}

// A write returns at a majority. Settled stores a hint for each replica that missed it.
func ExampleCall_writeWithHints() {
	writes := fanout.New[string](fanout.Config{})
	writes.List().PeerDown(writes.Roster().ID("c"), errors.New("connection refused"))

	put := func(ctx context.Context, peer string) (struct{}, error) { return struct{}{}, nil }
	hint := func(all []fanout.Reply[string, struct{}], err error) {
		for _, r := range all {
			if err == nil && r.Err != nil {
				fmt.Printf("hint for %s: %v\n", r.Peer, r.Err)
			}
		}
	}
	acks, err := fanout.Call(context.Background(), writes, []string{"a", "b", "c"}, put,
		fanout.Options[string, struct{}]{Settled: hint})

	drain(writes)
	fmt.Println(len(acks), "acks, error:", err)
	// Output:
	// hint for c: connection refused
	// 2 acks, error: <nil>
}

// A read asks two replicas, and the third only if one of them is slow. Settled repairs the stale ones.
func ExampleCall_hedgedReadWithRepair() {
	type reply = fanout.Reply[string, int]
	reads := fanout.New[string](fanout.Config{})
	versions := map[string]int{"a": 6, "c": 7}

	get := func(ctx context.Context, peer string) (int, error) {
		if peer == "b" { // hangs
			<-ctx.Done()
			return 0, ctx.Err()
		}
		return versions[peer], nil
	}
	newest := func(replies []reply) (version int) {
		for _, r := range replies {
			version = max(version, r.Value)
		}
		return version
	}
	repair := func(all []reply, _ error) {
		for _, r := range all {
			if r.Err == nil && r.Value < newest(all) {
				fmt.Println("repair", r.Peer)
			}
		}
	}
	replies, err := fanout.Call(context.Background(), reads, []string{"a", "b", "c"}, get,
		fanout.Options[string, int]{Hedge: time.Millisecond, CancelUnused: true, Settled: repair})

	drain(reads)
	fmt.Println("version", newest(replies), "error:", err)
	// Output:
	// repair a
	// version 7 error: <nil>
}

// A query needs every peer of any two zones. The third zone is called only after a failure.
func ExampleCall_zones() {
	queries := fanout.New[string](fanout.Config{})
	zone := func(peers ...string) waitlist.Quorum { return waitlist.All(queries.Roster().IDs(peers...)...) }
	twoZones := waitlist.AtLeastOf(2, zone("a1", "a2"), zone("b1", "b2"), zone("c1", "c2"))

	query := func(ctx context.Context, peer string) (string, error) {
		if peer == "b2" {
			return "", errors.New("disk failure")
		}
		return "rows of " + peer, nil
	}
	replies, err := fanout.Call(context.Background(), queries, []string{"a1", "a2", "b1", "b2", "c1", "c2"}, query,
		fanout.Options[string, string]{Quorum: twoZones, Hedge: waitlist.Forever, CancelUnused: true})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, r := range replies {
		fmt.Println(r.Value)
	}
	// Unordered output:
	// rows of a1
	// rows of a2
	// rows of c1
	// rows of c2
}

// Two replicas have to report the same checksum.
func ExampleCall_equalValues() {
	reads := fanout.New[string](fanout.Config{})
	checksums := map[string]string{"a": "9f2c", "b": "0000", "c": "9f2c", "d": "41d7"}
	get := func(ctx context.Context, peer string) (string, error) { return checksums[peer], nil }
	opts := fanout.Options[string, string]{Equal: func(a, b string) bool { return a == b }}

	replies, err := fanout.Call(context.Background(), reads, []string{"a", "b", "c"}, get, opts)
	fmt.Println(replies[0].Value, err)

	_, err = fanout.Call(context.Background(), reads, []string{"b", "c", "d"}, get, opts)
	fmt.Println(errors.Is(err, fanout.ErrDisagree), err)
	// Output:
	// 9f2c <nil>
	// true fanout: quorum is unreachable: replies disagree
}

// Each key goes to three consecutive nodes of a ring, and each node gets one request.
func ExampleBatch() {
	writes := fanout.New[string](fanout.Config{})
	ring := []string{"a", "b", "c", "d"}
	keys := []int{40, 17, 22}

	owners := make([]string, 3)
	replicas := func(item int) ([]string, int, error) {
		for i := range owners {
			owners[i] = ring[(keys[item]+i)%len(ring)]
		}
		return owners, 0, nil // a majority
	}
	push := func(ctx context.Context, peer string, items []int) error {
		var request []int
		for _, item := range items {
			request = append(request, keys[item])
		}
		fmt.Println(peer, "stores", request)
		return nil
	}
	if err := fanout.Batch(context.Background(), writes, len(keys), replicas, push, fanout.BatchOptions[string]{}); err != nil {
		fmt.Println(err)
	}
	drain(writes)
	// Unordered output:
	// a stores [40 22]
	// b stores [40 17]
	// c stores [40 17 22]
	// d stores [17 22]
}

type httpError int

func (e httpError) Error() string { return fmt.Sprint("HTTP ", int(e)) }

// Two replicas reject a write and one is unavailable. In whatever order they respond, the client gets the 4xx, and so
// does not retry.
func ExampleCall_errorClasses() {
	writes := fanout.New[string](fanout.Config{})
	statuses := map[string]httpError{"a": 409, "b": 503, "c": 409}
	put := func(ctx context.Context, peer string) (struct{}, error) { return struct{}{}, statuses[peer] }

	classify := func(err error) waitlist.Class {
		var status httpError
		if errors.As(err, &status) && status/100 == 4 {
			return 1
		}
		return 0 // outages, like peers that are down
	}
	_, err := fanout.Call(context.Background(), writes, []string{"a", "b", "c"}, put,
		fanout.Options[string, struct{}]{Classify: classify})

	fmt.Println(errors.Unwrap(err))
	// Output: HTTP 409
}

// A stream outlives the RPC that opens it, so it needs its own context. The caller closes the streams that it got, and
// Settled closes the rest.
func ExampleCall_stream() {
	type stream struct {
		ctx   context.Context // stands in for a gRPC client stream
		close context.CancelFunc
	}
	ctx, queries := context.Background(), fanout.New[string](fanout.Config{})

	open := func(rpcCtx context.Context, peer string) (stream, error) {
		streamCtx, cancel := context.WithCancel(ctx)
		untie := context.AfterFunc(rpcCtx, cancel)
		s := stream{streamCtx, cancel} // client.Query(streamCtx, request); call cancel if that fails
		if !untie() {
			return stream{}, rpcCtx.Err()
		}
		return s, nil
	}
	closeUnused := func(all []fanout.Reply[string, stream], _ error) {
		for _, r := range all {
			if r.Err == nil && !r.Used {
				r.Value.close()
			}
		}
	}
	replies, err := fanout.Call(ctx, queries, []string{"a", "b", "c"}, open,
		fanout.Options[string, stream]{CancelUnused: true, Settled: closeUnused})
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, r := range replies {
		fmt.Println("still open:", r.Value.ctx.Err() == nil)
		r.Value.close()
	}
	// Output:
	// still open: true
	// still open: true
}

// A test drives hedging and the timeout with a fake clock. Inside a synctest bubble, synctest.Wait replaces the channel.
func ExampleCall_fakeClock() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	reads := fanout.New[string](fanout.Config{Options: waitlist.Options{Clock: clock, Timeout: time.Hour}})

	called, result := make(chan string), make(chan error)
	hang := func(ctx context.Context, peer string) (int, error) {
		called <- peer
		<-ctx.Done()
		return 0, context.Cause(ctx)
	}
	go func() {
		_, err := fanout.Call(context.Background(), reads, []string{"a", "b"}, hang,
			fanout.Options[string, int]{Need: 1, Hedge: time.Minute})
		result <- err
	}()

	fmt.Println("at once:", <-called)
	clock.Advance(time.Minute)
	fmt.Println("after a minute:", <-called)
	clock.Advance(time.Hour)
	fmt.Println(<-result)
	// Output:
	// at once: a
	// after a minute: b
	// fanout: timed out; no response from a, b
}
