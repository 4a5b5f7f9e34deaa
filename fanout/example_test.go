package fanout_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	reads := fanout.New[string](fanout.Config{})

	get := func(ctx context.Context, addr string) (string, error) {
		return "row", nil // your gRPC or HTTP call to addr
	}
	replies, err := fanout.Call(ctx, reads, []string{"a:9095", "b:9095", "c:9095"}, get,
		fanout.Options[string, string]{Adaptive: true, CancelUnused: true})

	fmt.Println(len(replies), "replies, error:", err)
	// Output: 2 replies, error: <nil>
}

// A write returns at a majority. Settled stores a hint for each replica that missed it. No limit of the group applies to
// Settled, so it should put the hint in a bounded queue, and never block.
func ExampleCall_writeWithHints() {
	writes := fanout.New[string](fanout.Config{})
	writes.PeerDown("c", errors.New("connection refused"))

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
	reads := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: time.Minute}})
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
		fanout.Options[string, int]{Adaptive: true, CancelUnused: true, Settled: repair})

	drain(reads)
	fmt.Println("version", newest(replies), "error:", err)
	// Output:
	// repair a
	// version 7 error: <nil>
}

// A query needs every peer of any two zones. The third zone is called only if one of them fails or is slow.
func ExampleCall_zones() {
	queries := fanout.New[string](fanout.Config{})
	zone := func(peer string) string { return peer[:1] }

	query := func(ctx context.Context, peer string) (string, error) {
		if peer == "b2" {
			return "", errors.New("disk failure")
		}
		return "rows of " + peer, nil
	}
	replies, err := fanout.Call(context.Background(), queries, []string{"a1", "a2", "b1", "b2", "c1", "c2"}, query,
		fanout.Options[string, string]{Zone: zone, Need: 2, Adaptive: true, CancelUnused: true})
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

// A write needs a majority in each of two data centers, like Cassandra's EACH_QUORUM.
func ExampleCall_majorityInEachDataCenter() {
	writes := fanout.New[string](fanout.Config{})
	peers := []string{"eu1", "eu2", "eu3", "us1", "us2", "us3"}
	put := func(ctx context.Context, peer string) (struct{}, error) { return struct{}{}, nil }
	eachQuorum := fanout.Options[string, struct{}]{
		Zone:    func(peer string) string { return peer[:2] },
		PerZone: func(peers int) int { return peers/2 + 1 },
		Need:    2,
	}
	for _, peer := range []string{"us1", "us2"} {
		writes.PeerDown(peer, errors.New("connection refused"))
		_, err := fanout.Call(context.Background(), writes, peers, put, eachQuorum)
		fmt.Println(peer, "is down, stored:", err == nil)
	}
	// Output:
	// us1 is down, stored: true
	// us2 is down, stored: false
}

// Node d replaces c. Publish the new topology, and then prune each group.
func ExampleGroup_Prune() {
	writes := fanout.New[string](fanout.Config{})
	write := func(peers []string) {
		put := func(ctx context.Context, peer string) (struct{}, error) { return struct{}{}, nil }
		_, err := fanout.Call(context.Background(), writes, peers, put, fanout.Options[string, struct{}]{})
		fmt.Println(peers, err)
	}
	write([]string{"a", "b", "c"})

	members := []string{"a", "b", "d"}
	writes.Prune(func(peer string) bool { return slices.Contains(members, peer) })
	write(members)

	for _, p := range writes.Stats().Peers {
		fmt.Println("knows", p.Peer)
	}
	// Output:
	// [a b c] <nil>
	// [a b d] <nil>
	// knows a
	// knows b
	// knows d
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

// A multi-get reads each key from a majority of its replicas, with one RPC per node. Settled repairs the stale ones.
func ExampleGather_multiGetWithRepair() {
	reads := fanout.New[string](fanout.Config{})
	keys := []string{"x", "y"}
	owners := map[string][]string{"x": {"a", "b", "c"}, "y": {"b", "c", "d"}}
	versions := map[string]int{"a/x": 7, "b/x": 7, "c/x": 6, "b/y": 2, "c/y": 2}

	replicas := func(item int) ([]string, int, error) { return owners[keys[item]], 0, nil }
	get := func(ctx context.Context, peer string, items []int) ([]fanout.Result[int], error) {
		results := make([]fanout.Result[int], len(items))
		for i, item := range items {
			results[i].Value = versions[peer+"/"+keys[item]] // a missing key is version 0, not an error
		}
		return results, nil
	}
	newest := func(item fanout.Item[string, int]) (version int) {
		for _, r := range item.Replies {
			version = max(version, r.Value)
		}
		return version
	}
	repair := func(all []fanout.Item[string, int], _ error) {
		for i, item := range all {
			for _, r := range item.Replies {
				if r.Err == nil && r.Value < newest(item) {
					fmt.Println("repair", keys[i], "on", r.Peer)
				}
			}
		}
	}
	items, err := fanout.Gather(context.Background(), reads, len(keys), replicas, get, fanout.GatherOptions[string, int]{Settled: repair})

	drain(reads)
	fmt.Println(newest(items[0]), newest(items[1]), err)
	// Output:
	// repair x on c
	// repair y on d
	// 7 2 <nil>
}

// A multi-get reads one copy of each key. Node a fails, so only its key goes to another node. So would
// the keys of a slow node, after a delay that Adaptive learns.
func ExampleGather_oneCopy() {
	reads := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: time.Minute}})
	owners := [][]string{{"a", "b", "c"}, {"b", "c", "a"}, {"c", "a", "b"}}

	replicas := func(item int) ([]string, int, error) { return owners[item], 1, nil }
	get := func(ctx context.Context, peer string, items []int) ([]fanout.Result[string], error) {
		fmt.Println(peer, "is asked for", items)
		if peer == "a" {
			return nil, errors.New("connection refused")
		}
		return make([]fanout.Result[string], len(items)), nil
	}
	_, err := fanout.Gather(context.Background(), reads, len(owners), replicas, get,
		fanout.GatherOptions[string, string]{Adaptive: true, Hedge: 10 * time.Second, CancelUnused: true}) // Hedge is its first guess

	fmt.Println("error:", err)
	// Unordered output:
	// a is asked for [0]
	// b is asked for [1]
	// c is asked for [2]
	// b is asked for [0]
	// error: <nil>
}

// A batch write stores what it can and reports each key. Its error is the outage, so the sender retries.
func ExampleGather_partialWrite() {
	writes := fanout.New[string](fanout.Config{PreferOutage: true})
	errConflict := errors.New("conflict")
	keys := []string{"taken", "new", "stranded"}
	owners := [][]string{{"a", "b", "c"}, {"b", "c", "d"}, {"c", "d", "e"}}

	replicas := func(item int) ([]string, int, error) { return owners[item], 0, nil }
	put := func(ctx context.Context, peer string, items []int) ([]fanout.Result[struct{}], error) {
		if peer == "d" || peer == "e" {
			return nil, errors.New("unavailable")
		}
		results := make([]fanout.Result[struct{}], len(items))
		for i, item := range items {
			if keys[item] == "taken" {
				results[i].Err = errConflict
			}
		}
		return results, nil
	}
	classify := func(err error) waitlist.Class {
		if errors.Is(err, errConflict) {
			return 1
		}
		return 0
	}
	items, err := fanout.Gather(context.Background(), writes, len(keys), replicas, put, fanout.GatherOptions[string, struct{}]{Classify: classify})

	for i, item := range items {
		fmt.Println(keys[i]+":", errors.Unwrap(item.Err))
	}
	fmt.Println("batch:", errors.Unwrap(err))
	// Output:
	// taken: conflict
	// new: <nil>
	// stranded: unavailable
	// batch: unavailable
}

// A write with one verdict. One series is rejected by all its replicas, and another is stored nowhere. The sender gets
// the 503 and retries, whichever happens first. Without DecideAll it might get the 409, and drop both.
func ExampleBatch_oneVerdict() {
	writes := fanout.New[string](fanout.Config{PreferOutage: true})
	owners := [][]string{{"a", "b", "c"}, {"d", "e", "f"}}
	statuses := map[string]httpError{"a": 409, "b": 409, "c": 409, "d": 503, "e": 503, "f": 503}

	replicas := func(item int) ([]string, int, error) { return owners[item], 0, nil }
	push := func(ctx context.Context, peer string, items []int) error { return statuses[peer] }
	classify := func(err error) waitlist.Class {
		if err == httpError(409) {
			return 1
		}
		return 0
	}
	err := fanout.Batch(context.Background(), writes, len(owners), replicas, push,
		fanout.BatchOptions[string]{DecideAll: true, Classify: classify})

	var failure *fanout.Error
	if errors.As(err, &failure) {
		class, fromPeer := failure.Class()
		fmt.Println(failure.Cause, "retry:", !fromPeer || class != 1)
	}
	// Output: HTTP 503 retry: true
}

// A lock needs a majority, and is held on every node that grants it within Linger after that. Settled unlocks
// the other nodes, since even one that returned an error may have granted it.
func ExampleCall_lockOnAllReachableNodes() {
	locks := fanout.New[string](fanout.Config{Options: waitlist.Options{Timeout: time.Minute}})
	lock := func(ctx context.Context, node string) (struct{}, error) {
		if node == "d" {
			return struct{}{}, errors.New("connection refused")
		}
		return struct{}{}, nil
	}
	releaseUnused := func(all []fanout.Reply[string, struct{}], _ error) {
		for _, r := range all {
			if !r.Used {
				fmt.Println("unlock", r.Peer)
			}
		}
	}
	held, err := fanout.Call(context.Background(), locks, []string{"a", "b", "c", "d", "e"}, lock,
		fanout.Options[string, struct{}]{Linger: 10 * time.Second, Settled: releaseUnused})

	drain(locks)
	fmt.Println("held on", len(held), "nodes, error:", err)
	// Output:
	// unlock d
	// held on 4 nodes, error: <nil>
}

type httpError int

func (e httpError) Error() string { return fmt.Sprint("HTTP ", int(e)) }

// Two replicas reject a write and one is unavailable. In whatever order they respond, the client gets the 4xx, and so
// does not retry.
func ExampleCall_errorClasses() {
	writes := fanout.New[string](fanout.Config{PreferOutage: true})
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
