//go:build unix

// Command twophase runs two-phase commit across PostgreSQL servers. Start reading at coordinator.go.
package main

import (
	"context"
	"flag"
	"io"
	"os"

	"github.com/waitlist-go/waitlist/examples/internal/cli"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/harness"
)

const usage = `Usage: twophase [-transfers 1000]

Transfers money between two PostgreSQL servers while it kills the coordinator, and then a
server, with kill -9. Then it audits the balances. It starts its own servers, and needs
PostgreSQL 11 or later in PATH or /usr/lib/postgresql.
`

func main() {
	if harness.IsCoordinator() {
		os.Exit(runCoordinator(os.Stdin, os.Stdout))
	}
	cli.Main("twophase", func(ctx context.Context, args []string, _, stderr io.Writer) error {
		var flags flag.FlagSet
		transfers := flags.Int("transfers", 1000, "number of transfers")
		if err := cli.Parse(&flags, args, usage, stderr); err != nil {
			return err
		}
		if *transfers < 1 {
			return cli.Usage("-transfers must be positive")
		}
		return harness.Scenario(ctx, *transfers)
	})
}
