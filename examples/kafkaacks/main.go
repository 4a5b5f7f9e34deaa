//go:build unix

// Command kafkaacks runs three brokers that serve real Kafka clients. Start reading at internal/purgatory.
package main

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/internal/report"
)

const usage = `Usage: kafkaacks [flags]

Starts three brokers on loopback ports, and a franz-go producer and consumer. A follower is
killed, leaves the ISR and rejoins it. Reports how long produce requests waited, and checks
that no acknowledged record was lost.
`

func main() { cli.Main("kafkaacks", run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var flags flag.FlagSet
	s := scenario{Log: report.New(stdout)}
	flags.DurationVar(&s.lag, "lag", time.Second, "how long a follower may lag before it leaves the ISR")
	flags.DurationVar(&s.phase, "phase", time.Second, "duration of each phase")
	flags.IntVar(&s.rate, "rate", 5000, "records per second, in each of two partitions")
	flags.BoolVar(&s.serve, "serve", false, "only run the brokers, until interrupted")
	if err := cli.Parse(&flags, args, usage, stderr); err != nil {
		return err
	}
	if s.lag < 10*time.Millisecond || s.phase < 10*time.Millisecond || s.rate < 100 {
		return cli.Usage("-lag and -phase must be at least 10ms, and -rate at least 100")
	}
	return s.run(ctx)
}
