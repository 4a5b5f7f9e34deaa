// Command soak uses lists for hours in every way there is, and keeps a ledger of what they promise.
//
//	go run ./test/soak -for 1h
//
// It makes lists of both kinds in many configurations, lets several goroutines call all of their methods at random,
// closes them, and makes others. Callbacks panic, exit, sleep and call the lists again. Beside them it runs the races
// of package oracle. Each minute it prints a line, and in the end a verdict: its exit code is 1 if a promise was broken.
// An interrupt ends it early.
//
// It also makes random calls of package fanout, while peers fail, go down and are pruned, and groups shut down.
// With -fanout it does only that.
//
//	go run ./test/soak -model 1000000000 -state model.json
//
// It makes so many operations on fresh lists and on the oracle of package oracle, and compares after each. The state file
// lets a run go on that was interrupted.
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
	length := flag.Duration("for", time.Minute, "how long")
	seed := flag.Uint64("seed", rand.Uint64(), "what random calls are drawn from")
	operations := flag.Uint64("model", 0, "instead, make so many operations on lists and on the oracle")
	state := flag.String("state", "", "with -model: keep the position in this file, and go on from there")
	fanoutOnly := flag.Bool("fanout", false, "soak only package fanout")
	flag.Parse()
	oracle.HangAfter = time.Minute
	interrupt := make(chan os.Signal, 1)
	signal.Notify(interrupt, os.Interrupt)

	if *operations > 0 {
		debug.SetGCPercent(400) // plans live for a moment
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
	fmt.Printf("held: %s\n", s.verdict())
}
