// Command meter runs a node under load with the debug page, Prometheus and OpenTelemetry. Start reading at
// meters.go.
package main

import (
	"context"
	"flag"
	"io"
	"log"
	"net"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/examples/internal/cli"
)

const usage = `Usage: meter [flags]

A node that replicates writes to three peers, under load, and shows itself on a loopback
port: what is parked (for people, as JSON, as text) and its metrics. The peer west-1 gets
stuck for half of each period: its connection is open, but it does not answer.
`

func main() { cli.Main("meter", run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var flags flag.FlagSet
	s := &scenario{Logger: log.New(stdout, "", 0)}
	listen := flags.String("listen", "127.0.0.1:0", "loopback `address` to serve on; port 0 takes a free one")
	limit := flags.Duration("for", 0, "end after this long; 0: when interrupted")
	flags.IntVar(&s.rate, "rate", 200, "writes a second")
	flags.DurationVar(&s.period, "period", 20*time.Second, "the stuck peer answers for half of it, then is stuck for the other")
	flags.StringVar(&s.stuck, "stuck", "sometimes", "whether west-1 is stuck: sometimes, always or never")
	if err := cli.Parse(&flags, args, usage, stderr); err != nil {
		return err
	}
	switch {
	case s.rate < 1 || s.rate > 10_000:
		return cli.Usage("-rate is from 1 to 10000")
	case s.period < 2*time.Millisecond || *limit < 0:
		return cli.Usage("-period is at least 2ms, and -for is not negative")
	case !slices.Contains([]string{"sometimes", "always", "never"}, s.stuck):
		return cli.Usage("-stuck is sometimes, always or never")
	case !isLoopback(*listen):
		return cli.Usage("-listen is a loopback address, such as 127.0.0.1:8080: the page has no authentication")
	}
	if *limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, *limit)
		defer cancel()
	}
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	return s.run(ctx, listener)
}

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}
