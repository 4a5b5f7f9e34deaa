// Package cli gives the examples the same flag parsing, signal handling and exit status.
package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// ErrUsage marks an invalid command line.
var ErrUsage = errors.New("see -h")

// Usage returns an error that wraps ErrUsage.
func Usage(problem string) error { return fmt.Errorf("%s (%w)", problem, ErrUsage) }

// Main calls run and exits. The first SIGINT or SIGTERM cancels ctx, and the second kills the process.
func Main(name string, run func(ctx context.Context, args []string, stdout, stderr io.Writer) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	os.Exit(Report(ctx, name, run(ctx, os.Args[1:], os.Stdout, os.Stderr), os.Stderr))
}

// Report prints a program's error and returns its exit status.
func Report(ctx context.Context, name string, err error, stderr io.Writer) int {
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		err = errors.New("interrupted")
	} else if ctx.Err() != nil { // such as a failed shutdown
		err = fmt.Errorf("interrupted: %w", err)
	}
	fmt.Fprintf(stderr, "%s: %v\n", name, err)
	if errors.Is(err, ErrUsage) {
		return 2
	}
	return 1
}

// Parse parses args, which must all be flags. For -h it prints usage and the flags, and returns flag.ErrHelp.
func Parse(flags *flag.FlagSet, args []string, usage string, stderr io.Writer) error {
	flags.SetOutput(io.Discard) // Report prints errors
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintln(stderr, usage)
		flags.SetOutput(stderr)
		flags.PrintDefaults()
		return err
	case err != nil:
		return Usage(err.Error())
	case flags.NArg() > 0:
		return Usage(fmt.Sprintf("unexpected arguments: %q", flags.Args()))
	}
	return nil
}
