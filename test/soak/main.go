// Command soak runs random concurrent operations on lists for a long time, and checks the library's
// guarantees.
//
//	go run ./test/soak -for 1h
//
// The soak repeatedly creates lists of both kinds with random options, calls their methods from
// several goroutines, and closes them. Callbacks panic, exit, sleep and call the lists again. The
// races of package oracle run at the same time. The soak prints a progress line each minute, and a
// summary at the end. An interrupt ends the run early.
//
// The soak also makes random calls of package fanout, while peers fail, go down and are pruned, and
// groups shut down. With -fanout it does only that.
//
//	go run ./test/soak -model 1000000000 -state model.json
//
// With -model, the command instead runs the given number of operations both on new lists and on the
// reference implementation in package oracle, and compares the two after each operation. With
// -state, an interrupted run can be resumed.
//
// The soak exits with status 1 unless:
//
//   - each request ends once, or is rejected and never called back;
//   - the count that a call returns equals the number of requests that it ended;
//   - Tally.End, Tally.Cause and Outcome.Reason agree with the outcome;
//   - a retry within the Retain period gets the first outcome and is not sent again;
//   - Stats and Peers agree with the soak's own counts;
//   - an idle list has nothing parked past its deadline, and admits a request if it has capacity;
//   - a closed list closes Done, is garbage collected, and leaves no goroutine;
//   - no fanout call succeeds without its quorum, and each has one Settled, after its last RPC.
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime/debug"
	"time"

	"github.com/waitlist-go/waitlist/test/oracle"
)

func main() {
	length := flag.Duration("for", time.Minute, "how long to run")
	seed := flag.Uint64("seed", rand.Uint64(), "seed for the random calls")
	operations := flag.Uint64("model", 0, "instead of soaking, compare this many operations with the oracle")
	state := flag.String("state", "", "with -model: save progress in this file, and resume from it")
	fanoutOnly := flag.Bool("fanout", false, "soak only package fanout")
	flag.Parse()
	oracle.HangAfter = time.Minute
	interrupt := make(chan os.Signal, 1)
	signal.Notify(interrupt, os.Interrupt)

	if *operations > 0 {
		debug.SetGCPercent(400) // nearly all allocations are short-lived, so collect less often
		if err := model(*operations, *seed, *state, interrupt); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	s := newSoak(*seed)
	s.fanoutOnly = *fanoutOnly
	if err := s.run(*length, interrupt); err != nil {
		fmt.Printf("BROKEN, with seed %d: %v\n", *seed, err)
		os.Exit(1)
	}
	fmt.Printf("held: %s\n", s.summary())
}
