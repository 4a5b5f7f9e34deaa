package waitlist_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/fanout"
)

func Example() {
	names := waitlist.NewRoster("ams", "fra", "lon")
	majority := waitlist.Majority(names.IDs("ams", "fra", "lon")...)
	writes := waitlist.New[uint64](waitlist.Options{Timeout: 2 * time.Second, PeerName: names.Label})

	reply := func(out waitlist.Outcome[uint64]) { // runs exactly once
		if out.Err != nil {
			fmt.Println("write", out.Key, "failed:", out.Err)
			return
		}
		fmt.Println("write", out.Key, "is stored on a majority")
	}
	if err := writes.Add(42, majority, reply); err != nil {
		log.Fatal(err) // rejected, so reply will not run
	}

	// Now send write 42 to the replicas, and pass on each response.
	writes.Ack(42, names.ID("ams"))
	writes.Ack(42, names.ID("lon")) // the second of three: reply runs here
	writes.Ack(42, names.ID("fra")) // late, and ignored
	// Output: write 42 is stored on a majority
}

func ExampleNew() {
	writes := waitlist.New[uint64](waitlist.Options{Timeout: 2 * time.Second})
	err := writes.Add(42, waitlist.Majority(1, 2, 3), func(out waitlist.Outcome[uint64]) {
		fmt.Println("write", out.Key, "ended with", out.Err) // reply to the client here
	})
	if err != nil {
		log.Fatal(err) // rejected, so the callback will not run
	}
	// Now send write 42 to peers 1, 2 and 3, and pass on each response.
	writes.Ack(42, 1)
	writes.Ack(42, 3) // a majority: the callback runs here
	// Output: write 42 ended with <nil>
}

func ExampleOutcome_Reason() {
	errDiskFull := errors.New("disk full")
	writes := waitlist.New[uint64](waitlist.Options{})
	reply := func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.Err)                              // for your log
		fmt.Println(errors.Is(out.Reason(), errDiskFull)) // to choose your reply
	}
	if err := writes.Add(43, waitlist.All(1, 2), reply); err != nil {
		log.Fatal(err)
	}
	writes.Nack(43, 2, errDiskFull)
	// Output:
	// waitlist: quorum is unreachable; peer 2: disk full
	// true
}

// If each peer responds by returning from an RPC, package fanout drives the list for you.
func Example_fanout() {
	reads := fanout.New[string](fanout.Config{})
	get := func(ctx context.Context, peer string) (int, error) { return 7, nil } // your RPC
	replicas := []string{"a", "b", "c"}
	peers := slices.Clone(replicas) // each call shuffles its own copy, to spread the load
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	replies, err := fanout.Call(context.Background(), reads, peers, get,
		fanout.Options[string, int]{Adaptive: true, CancelUnused: true})
	fmt.Println(len(replies), err)
	// Output: 2 <nil>
}

func ExampleWaitingList_Wait() {
	const server waitlist.PeerID = 1
	calls := waitlist.New[uint64](waitlist.Options{})
	out, err := calls.Wait(context.Background(), 43, waitlist.All(server), func() error {
		go calls.Ack(43, server) // send here; the connection's reader acks
		return nil
	})
	fmt.Println(out.End, err)
	// Output: reached <nil>
}

func ExampleWatermarkList() {
	applied := waitlist.NewWatermarkList(uint64(100), waitlist.Options{})
	go applied.Advance(105) // the apply loop
	// For reads only: Wait also succeeds if the next leader has overwritten your write at 103.
	out, err := applied.Wait(context.Background(), 103)
	fmt.Println(out.End, err)
	// Output: reached <nil>
}

// Acks are cumulative. The watermark is the highest index that a quorum holds. A leader creates a
// new list for each term, and passes it only the acks of that term. docs/logs.md has the whole
// procedure.
func ExampleWatermarkList_Ack() {
	const committed, last = 100, 102 // the log, when the term begins
	commits := waitlist.NewWatermarkList(uint64(committed), waitlist.Options{})
	commits.BeginTerm(last + 1)
	commits.Appended(last)
	if _, err := commits.SetQuorum(waitlist.Majority(1, 2, 3), nil); err != nil {
		log.Fatal(err)
	}
	commits.Appended(107) // before any sender can read the new entries
	commits.Ack(107, 1)
	fmt.Println(commits.Ack(900, 2) == waitlist.AckBeyond)
	commits.Ack(104, 3)
	fmt.Println(commits.Watermark())
	// Output:
	// true
	// 104
}

// The client gets the conflict, in whatever order the peers respond.
func ExampleWaitingList_NackAs() {
	const outage, conflict waitlist.Class = 0, 1
	writes := waitlist.New[uint64](waitlist.Options{})
	err := writes.Add(42, waitlist.Majority(1, 2, 3), func(out waitlist.Outcome[uint64]) {
		fmt.Printf("%v: %v\n", out.End, out.Reason())
	})
	if err != nil {
		log.Fatal(err)
	}
	writes.NackAs(42, 1, errors.New("version conflict"), conflict)
	writes.NackAs(42, 2, errors.New("disk full"), outage)
	writes.NackAs(42, 3, errors.New("version conflict"), conflict)
	// Output: unreachable: version conflict
}

func ExampleWaitingList_PeerDown() {
	peers := waitlist.NewRoster("eu-1", "eu-2", "us-1")
	quorum := waitlist.Majority(peers.IDs("eu-1", "eu-2", "us-1")...)
	writes := waitlist.New[uint64](waitlist.Options{PeerName: peers.Label})

	writes.PeerDown(peers.ID("eu-2"), errors.New("connection reset"))
	writes.PeerDown(peers.ID("us-1"), errors.New("no route"))
	fmt.Println(writes.Add(42, quorum, func(waitlist.Outcome[uint64]) {}))
	// Output: waitlist: not parked: quorum is unreachable; peer eu-2: connection reset; peer us-1: no route
}

// A quorum read returns the newest of the rows that a majority has sent.
func ExampleResponses() {
	type row struct {
		version int // unique among the writes of a key
		value   string
	}
	peers := waitlist.NewRoster("ams", "fra", "lon")
	reads := waitlist.New[uint64](waitlist.Options{PeerName: peers.Label})
	reply := func(out waitlist.Outcome[uint64]) {
		if out.Err != nil { // the responses so far may all be stale
			fmt.Println("read failed:", out.Err)
			return
		}
		var newest row
		for name, r := range waitlist.Responses[row](out.Tally, peers) {
			fmt.Println(name, "has version", r.version)
			if r.version > newest.version {
				newest = r
			}
		}
		fmt.Println("the value is", newest.value)
	}
	if err := reads.Add(42, waitlist.Majority(peers.IDs("ams", "fra", "lon")...), reply); err != nil {
		log.Fatal(err)
	}
	reads.AckWith(42, peers.ID("lon"), row{7, "blue"})
	reads.AckWith(42, peers.ID("ams"), row{6, "red"})
	// Output:
	// lon has version 7
	// ams has version 6
	// the value is blue
}

// The list is the send queue. Here peer 2 connects after two writes, and each connection breaks
// after one batch.
func ExampleOutbox() {
	writes := waitlist.New[int](waitlist.Options{})
	defer writes.Close()
	majority, reply := waitlist.Majority(1, 2, 3), func(waitlist.Outcome[int]) {}
	for id, m := range []put{"a=1", "b=2"} {
		err := writes.Add(id, majority, reply, waitlist.Message(m)) // that is all: no send
		if err != nil {
			log.Fatal(err)
		}
	}

	replicate := func(ctx context.Context, peer waitlist.PeerID, conn brokenConn) error {
		for batch := range waitlist.Outbox[put](ctx, writes, peer) { // one loop for each connection
			if err := conn.write(batch); err != nil {
				return err // dial, and loop again
			}
		}
		return ctx.Err() // nil if the list has shut down: stop dialing
	}
	fmt.Println(replicate(context.Background(), 2, brokenConn{}))
	writes.Ack(0, 2) // the first write did arrive
	fmt.Println(replicate(context.Background(), 2, brokenConn{}))
	// Output:
	// send [a=1 b=2]
	// connection reset
	// send [b=2]
	// connection reset
}

type put string

type brokenConn struct{}

func (brokenConn) write(batch []put) error {
	fmt.Println("send", batch)
	return errors.New("connection reset")
}

// Outstanding lists the messages to which peer 2 has not responded. To send them, use Outbox, which
// also orders them before new messages.
func ExampleWaitingList_Outstanding() {
	writes := waitlist.New[int](waitlist.Options{})
	defer writes.Close()
	for id, m := range []string{"put a", "put b", "put c"} {
		if err := writes.Add(id, waitlist.Majority(1, 2, 3), func(waitlist.Outcome[int]) {}, waitlist.Message(m)); err != nil {
			log.Fatal(err)
		}
	}
	writes.Ack(1, 2)
	for id, m := range writes.Outstanding(2) {
		fmt.Println(id, m)
	}
	// Output:
	// 0 put a
	// 2 put c
}

// A retry joins the attempt in flight, and sends nothing.
func ExampleWaitingList_AddOrJoin() {
	const id = "request-7" // not the data's name, or a later read could join and get a stale value
	fetches := waitlist.New[string](waitlist.Options{})
	for range 2 {
		added, err := fetches.AddOrJoin(id, waitlist.External(), func(out waitlist.Outcome[string]) { fmt.Println(out.Value) })
		fmt.Println("send:", added, err)
	}
	fetches.Complete(id, 7)
	// Output:
	// send: true <nil>
	// send: false <nil>
	// 7
	// 7
}

// A client gives up, a majority acks, and the retry gets the success without a second send.
//
// After a failure, a late nack of the failed attempt counts against the retry, which writeOnce in
// examples/recipes/once.go avoids.
func ExampleRetain() {
	writes := waitlist.New[string](waitlist.Options{})
	ctx, giveUp := context.WithCancel(context.Background())
	defer giveUp()
	put := func(ctx context.Context, id string) {
		out, err := writes.Wait(ctx, id, waitlist.Majority(1, 2, 3), func() error {
			fmt.Println("send", id)
			giveUp()
			return nil
		}, waitlist.OrJoin(), waitlist.Retain(time.Minute))
		fmt.Println(out.End, err == nil)
	}
	put(ctx, "request-7")
	writes.Ack("request-7", 1)
	writes.Ack("request-7", 2)
	put(context.Background(), "request-7")
	// Output:
	// send request-7
	// canceled false
	// reached true
}

// The client gets its reply as soon as the quorum is met. Five seconds later, the OnSettled
// callback learns that peer 3 has not responded.
func ExampleOnSettled() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	writes := waitlist.New[uint64](waitlist.Options{Clock: clock})
	err := writes.Add(42, waitlist.Majority(1, 2, 3), func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.End, out.Err)
	}, waitlist.OnSettled(5*time.Second, func(t waitlist.Tally) {
		fmt.Println(t.End(), "without", slices.Collect(t.Missing()))
	}))
	if err != nil {
		log.Fatal(err)
	}
	writes.Ack(42, 1)
	writes.Ack(42, 2)
	clock.Advance(5 * time.Second)
	// Output:
	// reached <nil>
	// reached without [3]
}

func ExampleRemind() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	votes := waitlist.New[uint64](waitlist.Options{Clock: clock, Timeout: 5 * time.Second})
	err := votes.Add(42, waitlist.All(1, 2), func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.End)
	}, waitlist.Remind(time.Second, func(t waitlist.Tally) (again time.Duration) {
		fmt.Println("waiting for", slices.Collect(t.Missing())) // resend on another goroutine
		return 3 * time.Second
	}))
	if err != nil {
		log.Fatal(err)
	}
	votes.Ack(42, 1)
	clock.Advance(time.Minute)
	// Output:
	// waiting for [2]
	// waiting for [2]
	// timed out
}

// A request ends with its client's connection or the leader's term, whichever ends first.
func ExampleSession() {
	var conn, term waitlist.Session
	proposals := waitlist.New[uint64](waitlist.Options{})
	err := proposals.Add(42, waitlist.External(), func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.Err)
	}, waitlist.InSession(&conn), waitlist.InSession(&term))
	if err != nil {
		log.Fatal(err)
	}
	term.End(errors.New("stepped down"))
	// Output: waitlist: session ended: stepped down
}

// A leader that steps down waits for all the callbacks of its term, although the list stays open.
func ExampleSession_End() {
	proposals := waitlist.New[uint64](waitlist.Options{})
	var (
		term      waitlist.Session
		callbacks sync.WaitGroup // of the term's requests
		mu        sync.Mutex     // orders each callbacks.Add before callbacks.Wait, as WaitGroup requires
		ended     bool           // guarded by mu
	)
	propose := func(key uint64, reply func(error)) error {
		mu.Lock()
		if ended {
			mu.Unlock()
			return errors.New("not the leader")
		}
		callbacks.Add(1)
		mu.Unlock()
		err := proposals.Add(key, waitlist.All(1), func(out waitlist.Outcome[uint64]) {
			defer callbacks.Done()
			reply(out.Err)
		}, waitlist.InSession(&term))
		if err != nil { // rejected, so the callback will not run
			callbacks.Done()
		}
		return err
	}
	stepDown := func() { // do not call it from a callback, which would wait for itself
		mu.Lock()
		ended = true
		mu.Unlock()
		term.End(errors.New("stepped down"))
		callbacks.Wait()
	}

	// Four handlers propose until the leader steps down.
	var handlers sync.WaitGroup
	var proposed, replies atomic.Uint64
	for range 4 {
		handlers.Go(func() {
			for {
				key := rand.Uint64() // a counter would repeat its keys after a restart
				if propose(key, func(error) { replies.Add(1) }) != nil {
					return
				}
				proposals.Ack(key, 1)
				if proposed.Add(1) == 100 {
					stepDown()
					fmt.Println("without a reply:", proposals.Stats().Added-replies.Load())
				}
			}
		})
	}
	handlers.Wait()
	// Output: without a reply: 0
}

func ExampleQuorum() {
	east, west := waitlist.Majority(1, 2, 3), waitlist.Majority(4, 5, 6)
	for _, q := range []waitlist.Quorum{
		east,                              // LOCAL_QUORUM
		waitlist.AllOf(east, west),        // EACH_QUORUM
		waitlist.AtLeastOf(1, east, west), // either region
		waitlist.AllOf(east, waitlist.Majority(2, 3, 7)), // joint consensus: 7 replaces 1
		waitlist.Weighted(3, map[waitlist.PeerID]uint64{1: 2, 2: 1, 4: 1}),
	} {
		fmt.Println(q, q.Verdict([]waitlist.PeerID{1, 2}, nil))
	}
	// Output:
	// 2 of {1 2 3} reached
	// all of (2 of {1 2 3}, 2 of {4 5 6}) undecided
	// 1 of (2 of {1 2 3}, 2 of {4 5 6}) reached
	// all of (2 of {1 2 3}, 2 of {2 3 7}) undecided
	// 3 of {1:2 2:1 4:1} reached
}

// Lookup is for names that arrive from the network: it never enrolls one.
func ExampleRoster() {
	peers := waitlist.NewRoster("eu-1", "eu-2", "us-1")
	fmt.Println(peers.Lookup("us-1"))
	fmt.Println(peers.Lookup("stranger"))
	// Output:
	// 3 true
	// 0 false
}

func ExampleInOrder() {
	writes := waitlist.New[uint64](waitlist.Options{Executor: waitlist.InOrder()})
	err := writes.Add(42, waitlist.All(1), func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.End, out.Err) // may take a lock; to block for long, start a goroutine
	})
	if err != nil {
		log.Fatal(err)
	}
	writes.Ack(42, 1) // does not wait for the callback

	writes.Close()
	<-writes.Done()
	// Output: reached <nil>
}

// At most 8 callbacks run at once. An Executor must not wait, so this one waits for a slot inside a
// new goroutine. Each callback that waits costs a goroutine.
//
// With a pool whose Submit waits for a free worker, use "go pool.Submit(run)" in the same way. That
// Submit must never reject work, or callbacks are lost. Stop the pool only after the list's Done
// channel is closed.
func ExampleOptions_workerPool() {
	slots := make(chan struct{}, 8)
	writes := waitlist.New[int](waitlist.Options{Executor: func(run func()) {
		go func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			run()
		}()
	}})

	var replied, settled atomic.Int32
	reply := func(waitlist.Outcome[int]) { replied.Add(1) }
	onSettled := waitlist.OnSettled(time.Minute, func(waitlist.Tally) { settled.Add(1) })
	for key := range 100 {
		if err := writes.Add(key, waitlist.All(1), reply, onSettled); err != nil {
			log.Fatal(err)
		}
		writes.Ack(key, 1)
	}

	writes.Close()
	<-writes.Done()
	fmt.Println(replied.Load(), "replied,", settled.Load(), "settled")
	// Output: 100 replied, 100 settled
}

func ExampleFakeClock() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	writes := waitlist.New[uint64](waitlist.Options{Timeout: time.Hour, Clock: clock})
	err := writes.Add(42, waitlist.All(1, 2), func(out waitlist.Outcome[uint64]) {
		fmt.Println(out.End, "waiting for", slices.Collect(out.Tally.Missing()))
	})
	if err != nil {
		log.Fatal(err)
	}
	writes.Ack(42, 2)

	clock.Advance(time.Hour - 1)
	fmt.Println(writes.Len(), "parked")
	clock.Advance(1) // the callback runs before Advance returns
	// Output:
	// 1 parked
	// timed out waiting for [1]
}

// Heartbeats extend a job's deadline until the job is done. For leases that survive a shutdown, see
// examples/worker.
func ExampleWaitingList_Extend() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	leases := waitlist.New[string](waitlist.Options{Clock: clock, Timeout: 5 * time.Second})
	for _, job := range []string{"alive", "stuck"} {
		err := leases.Add(job, waitlist.External(), func(out waitlist.Outcome[string]) { fmt.Println(out.Key, out.End) })
		if err != nil {
			log.Fatal(err)
		}
	}
	leases.Extend("alive", time.Minute)
	clock.Advance(10 * time.Second)
	fmt.Println(leases.Has("alive"), leases.Has("stuck"))
	leases.Complete("alive", nil)
	// Output:
	// stuck timed out
	// true false
	// alive completed
}

// report prints how a request has ended.
func report[K comparable](out waitlist.Outcome[K]) { fmt.Println(out.Key, out.End, out.Reason()) }

// park returns a list with a request under each key. Each request needs a majority of three.
func park(opts waitlist.Options, keys ...int) *waitlist.WaitingList[int] {
	list := waitlist.New[int](opts)
	for _, key := range keys {
		if err := list.Add(key, waitlist.Majority(1, 2, 3), report); err != nil {
			log.Fatal(err)
		}
	}
	return list
}

// One frame of a replication stream acks several requests.
func ExampleWaitingList_AckBatch() {
	writes := park(waitlist.Options{}, 7, 8)
	writes.AckBatch([]int{7, 8}, 1)
	writes.Nack(7, 2, errors.New("disk full")) // peer 3 can still make a majority
	fmt.Println(writes.AckBatch([]int{7, 8}, 3), "ended")
	// Output:
	// 7 reached <nil>
	// 8 reached <nil>
	// 2 ended
}

// A retry waits for the attempt in flight, and sends nothing.
func ExampleWaitingList_Join() {
	writes := park(waitlist.Options{}, 7)
	if err := writes.Join(7, func(out waitlist.Outcome[int]) { fmt.Println("retry:", out.End) }); err != nil {
		log.Fatal(err)
	}
	writes.Ack(7, 1)
	writes.Ack(7, 2)
	// Output:
	// 7 reached <nil>
	// retry: reached
}

func ExampleWaitingList_Fail() {
	writes := park(waitlist.Options{}, 7, 8, 9)
	writes.Fail(7, errors.New("too large"))
	writes.FailFunc(func(key int) bool { return key%2 == 0 }, errors.New("shard moved"))
	writes.FailAll(errors.New("disk lost"))
	// Output:
	// 7 failed too large
	// 8 failed shard moved
	// 9 failed disk lost
}

// Peer 4 replaces peer 3 while a write is in flight. A store must also copy its earlier writes to
// peer 4, as examples/pebblestore does.
func ExampleWaitingList_SetQuorum() {
	writes := park(waitlist.Options{}, 7)
	writes.Ack(7, 1)
	// Keep the old majority too, since a node that still has the old members may read from 2 and 3.
	fmt.Println(writes.SetQuorum(7, waitlist.AllOf(waitlist.Majority(1, 2, 3), waitlist.Majority(1, 2, 4))))
	writes.Ack(7, 4)
	fmt.Println(writes.Len(), "parked")
	writes.Ack(7, 2)
	// Output:
	// true <nil>
	// 1 parked
	// 7 reached <nil>
}

// Find the requests that are stuck, and the peers that they wait for. Package debug shows the same
// information on a web page.
func ExampleWaitingList_Oldest() {
	writes := park(waitlist.Options{Name: "writes"}, 7)
	writes.Ack(7, 1)
	fmt.Println(writes.Name(), "has", writes.Len(), "of", writes.Stats().Added, "parked")
	fmt.Println(writes.Oldest(1)[0].Tally)
	for p := range writes.All() {
		fmt.Println(p.Key, "waits for", slices.Collect(p.Tally.Missing()))
	}
	_, parked := writes.Get(8)
	fmt.Println(parked)
	writes.Close()
	// Output:
	// writes has 1 of 1 parked
	// 2 of {1 2 3}: acked [1]
	// 7 waits for [2 3]
	// false
	// 7 closed waitlist: list is closed
}

func ExampleWaitingList_PeerHealth() {
	writes := park(waitlist.Options{TrackPeers: true}, 7)
	writes.Nack(7, 3, errors.New("disk full"))
	writes.Ack(7, 1)
	writes.Ack(7, 2)
	for _, p := range writes.PeerHealth() {
		fmt.Println(p.Peer, p.Answers, p.LastError)
	}
	writes.PeerDown(3, errors.New("replaced"))
	writes.PeerUp(3) // the list forgets peer 3
	fmt.Println(len(writes.Peers()), "peers")
	// Output:
	// 7 reached <nil>
	// 1 1 <nil>
	// 2 1 <nil>
	// 3 1 disk full
	// 2 peers
}

// With ManualSweep, an event loop calls Sweep, so that timeouts run on the loop's own goroutine.
func ExampleWaitingList_Sweep() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	writes := park(waitlist.Options{Clock: clock, ManualSweep: true}, 7)
	clock.Advance(time.Minute)
	fmt.Println(writes.Len(), "parked")
	writes.Sweep()
	// Output:
	// 1 parked
	// 7 timed out waitlist: timed out
}

func ExampleWaitingList_Shutdown() {
	writes := park(waitlist.Options{}, 7)
	grace, cancel := context.WithTimeout(context.Background(), 0) // in production, some seconds
	defer cancel()
	err := writes.Shutdown(grace)
	<-writes.Done()
	fmt.Println(errors.Is(err, context.DeadlineExceeded))
	// Output:
	// 7 closed waitlist: list is closed
	// true
}

// parkInLog returns a list whose watermark is 100, with a request at each of the indexes.
func parkInLog(opts waitlist.Options, indexes ...int) *waitlist.WatermarkList[int] {
	list := waitlist.NewWatermarkList(100, opts)
	for _, index := range indexes {
		if err := list.Add(index, report); err != nil {
			log.Fatal(err)
		}
	}
	return list
}

// A new leader's log ends at 104. Nothing commits until a majority holds 105, the first entry of
// the leader's term.
func ExampleWatermarkList_BeginTerm() {
	commits := waitlist.NewWatermarkList(100, waitlist.Options{})
	commits.BeginTerm(105)
	if _, err := commits.SetQuorum(waitlist.Majority(1, 2, 3), nil); err != nil {
		log.Fatal(err)
	}
	if err := commits.Add(105, report); err != nil {
		log.Fatal(err)
	}
	commits.Appended(105)
	commits.Ack(105, 1)
	commits.Ack(104, 2)
	match, _ := commits.Match(2)
	fmt.Println(commits.Quorum(), "has committed", commits.Watermark(), "with peer 2 at", match)
	commits.Ack(105, 2)
	// Output:
	// 2 of {1 2 3} has committed 100 with peer 2 at 104
	// 105 reached <nil>
}

func ExampleWatermarkList_Truncate() {
	commits := parkInLog(waitlist.Options{}, 101, 102)
	if _, err := commits.Truncate(102, errors.New("overwritten")); err != nil {
		log.Fatal(err)
	}
	commits.FailAll(errors.New("disk lost"))
	// Output:
	// 102 truncated waitlist: truncated: overwritten
	// 101 failed disk lost
}

func ExampleWatermarkList_Oldest() {
	clock := waitlist.NewFakeClock(time.Unix(0, 0))
	commits := parkInLog(waitlist.Options{Name: "commits", Clock: clock, ManualSweep: true}, 101)
	fmt.Println(commits.Name(), "has", commits.Len(), "parked, the oldest at", commits.Oldest(1)[0].Key)
	for p := range commits.All() {
		fmt.Println(p.Key, "expires in", p.Deadline.Sub(clock.Now()))
	}
	clock.Advance(time.Minute)
	commits.Sweep()
	fmt.Println(commits.Stats().TimedOut, "timed out")
	// Output:
	// commits has 1 parked, the oldest at 101
	// 101 expires in 10s
	// 101 timed out waitlist: timed out
	// 1 timed out
}

func ExampleWatermarkList_Shutdown() {
	commits := parkInLog(waitlist.Options{}, 101)
	defer commits.Close()
	go commits.Advance(101) // entries still commit while Shutdown waits
	err := commits.Shutdown(context.Background())
	<-commits.Done()
	fmt.Println(err)
	// Output:
	// 101 reached <nil>
	// <nil>
}
