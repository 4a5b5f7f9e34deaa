//go:build unix

// Command blockingwait lets many callers wait for Redis keys across a failover. Start reading at client.go.
package main

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/internal/report"
)

const usage = `Usage: blockingwait [flags]

Starts a Redis primary and a replica. While callers wait for keys, it cuts a connection,
stops the primary with kill -9 and promotes the replica. Then it reports which writes
survived. It takes a few seconds.
`

func main() { cli.Main("blockingwait", run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var flags flag.FlagSet
	s := scenario{Log: report.New(stdout)}
	flags.IntVar(&s.callers, "callers", 200, "how many callers wait at once")
	flags.IntVar(&s.connections, "connections", 8, "how many connections they share")
	flags.IntVar(&s.keys, "keys", 50, "how many keys they wait for in each phase")
	flags.DurationVar(&s.timeout, "patience", 20*time.Second, "how long a caller waits in all")
	if err := cli.Parse(&flags, args, usage, stderr); err != nil {
		return err
	}
	if s.connections < 1 || s.keys < 5 || s.keys > s.callers || s.timeout <= 0 {
		return cli.Usage("-connections and -patience must be positive, and -keys between 5 and -callers")
	}
	return s.run(ctx)
}
