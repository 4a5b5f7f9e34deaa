// Command demo is a replicated store of three nodes on loopback TCP. It shows how
// a list handles faults, and what they look like on the debug page. A client writes
// to the leader. The leader parks each write and sends it to its peers. The callback
// replies to the client once a majority holds the write, or the time is up.
//
// Do not copy this node. It sends through a queue of its own, in which new writes overtake resent
// ones.
//
//	go run ./demo
//	go run ./demo -drop 0.01 -duplicate 0.05 -delay 5ms
//	go run ./demo -kill 2@2000 -kill 3@4000
//	go run ./demo -kill 3@5000 -return 3@9000
//	go run ./demo -http 8080 -hold -drop 0.1 -delay 50ms
//	printf 'a=1\nb=2\n' | go run ./demo -in -
//	go run ./demo -log
//
// Read coordinator.go first: it holds the use of a WaitingList. With -log,
// logleader.go does the same with a WatermarkList. The rest is the harness.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/waitlist-go/waitlist/demo/internal/cluster"
	"github.com/waitlist-go/waitlist/demo/internal/scenario"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second interrupt ends the program the hard way
	os.Exit(command(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// command is the program; it returns the exit status.
func command(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	cfg, src, err := parse(args, stdin, stderr)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err != nil:
		fmt.Fprintf(stderr, "demo: %v\n", err)
		return 2
	}

	how := "in a WaitingList, by request id"
	if cfg.Log {
		how = "in a WatermarkList, by log index"
	}
	fmt.Fprintf(stdout, "three nodes on 127.0.0.1, majority quorum, timeout %v; writes wait %s\n", cfg.Timeout, how)
	fmt.Fprintf(stdout, "input: %v\n", src)
	con := scenario.NewConsole(stdout, src.Total())
	res, err := scenario.Run(ctx, cfg, newLeader, src, con)
	con.Done()
	if err != nil {
		fmt.Fprintf(stderr, "demo: %v\n", err)
		return 1
	}
	res.Print(stdout)
	if res.InputErr != nil {
		fmt.Fprintf(stderr, "demo: %v\n", res.InputErr)
	}
	if !res.OK() {
		return 1
	}
	return 0
}

func newLeader(n *cluster.Node, cfg scenario.Config, metrics *scenario.Metrics) (cluster.Leader, error) {
	if cfg.Log {
		return newLogLeader(n, cluster.Members(), cfg, metrics)
	}
	return newCoordinator(n, cluster.Members(), cfg, metrics)
}
