// Command worker hands over NATS JetStream jobs and a lease on graceful shutdown. Start reading at worker.go.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"io"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/child"
	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/internal/report"
	"github.com/waitlist-go/waitlist/examples/worker/internal/harness"
	"github.com/waitlist-go/waitlist/examples/worker/internal/queue"
)

const usage = `Usage: worker [flags]
    Starts a NATS server and two workers. Stops the active one with SIGTERM, and in a second
    round with SIGKILL, and reports how long its replacement waited. Takes about ten seconds.

Usage: worker work -url nats://HOST:PORT -queue NAME -name WORKER [flags]
    Runs one worker on an existing queue (see internal/queue), and prints events as JSON lines.
    The first SIGTERM or interrupt stops it gracefully, the second immediately.
`

func main() { cli.Main("worker", run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) > 0 && args[0] == "work" {
		return work(ctx, args[1:], stdout, stderr)
	}
	var flags flag.FlagSet
	s := &harness.Scenario{Log: report.New(stdout)}
	flags.DurationVar(&s.Planned, "claim", 30*time.Second, "AckWait and lease TTL in the SIGTERM round")
	flags.DurationVar(&s.Killed, "claim-killed", 3*time.Second, "AckWait and lease TTL in the SIGKILL round")
	flags.DurationVar(&s.Grace, "budget", 300*time.Millisecond, "grace period for jobs in flight")
	flags.IntVar(&s.Jobs, "jobs", 40, "jobs in each round")
	if err := cli.Parse(&flags, args, usage, stderr); err != nil {
		return err
	}
	if s.Planned < time.Second || s.Killed < time.Second || s.Grace < 0 || s.Jobs < 1 {
		return cli.Usage("-claim and -claim-killed must be at least 1s, -jobs positive, and -budget not negative")
	}
	return s.Run(ctx)
}

func work(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var flags flag.FlagSet
	out := log.New(stdout, "", 0)
	w := &worker{emit: func(e queue.Event) {
		line, _ := json.Marshal(e)
		out.Printf("%s", line)
	}}
	url := flags.String("url", "", "the NATS server")
	name := flags.String("queue", "", "the queue's name")
	flags.StringVar(&w.name, "name", "", "this worker's name")
	flags.DurationVar(&w.grace, "budget", 10*time.Second, "grace period for jobs in flight")
	flags.IntVar(&w.slots, "slots", 8, "limit on jobs in flight")
	isChild := flags.Bool("child", false, "exit when standard input ends, so as not to outlive the parent")
	if err := cli.Parse(&flags, args, usage, stderr); err != nil {
		return err
	}
	if *url == "" || *name == "" || w.name == "" || w.slots < 1 || w.grace < 0 {
		return cli.Usage("work: -url, -queue and -name are required; -slots must be positive, and -budget not negative")
	}
	if *isChild {
		child.OnParentExit(func() { os.Exit(1) }) // the server died with the parent, so there is no handover
	}
	signal.Ignore(syscall.SIGPIPE) // a closed stdout must not kill a worker with jobs in flight
	conn, js, err := queue.Connect(*url, w.name)
	if err != nil {
		return err
	}
	defer conn.Close()
	opening, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if w.queue, err = queue.Open(opening, js, *name); err == nil {
		w.run(ctx)
	}
	return err
}
