//go:build unix

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/harness"
)

// runCoordinator is the main function of the process. It returns the exit code.
func runCoordinator(in io.Reader, out io.Writer) int {
	// The terminal signals this process too. Wait for the parent to close the pipe instead.
	signal.Ignore(os.Interrupt, syscall.SIGTERM)

	// Callbacks must not block, so they queue their responses.
	outbox, encoder := waitlist.InOrder(), json.NewEncoder(out)
	respond := func(n harness.Response) { outbox(func() { _ = encoder.Encode(n) }) } // fails only if the parent is gone
	defer func() {
		written := make(chan struct{})
		outbox(func() { close(written) })
		<-written
	}()

	decoder := json.NewDecoder(in)
	var cfg harness.Config
	if decoder.Decode(&cfg) != nil {
		return 1 // the parent has exited
	}
	c, err := open(context.Background(), cfg.Dir, cfg.Banks, cfg.Crash.Probe(failpoint.KillSelf))
	if err != nil {
		respond(harness.Response{Failed: explain(err).Error()})
		return 1
	}
	respond(harness.Response{})
	requests := make(chan harness.Request)
	go func() {
		defer close(requests)
		for {
			var req harness.Request
			if decoder.Decode(&req) != nil {
				return
			}
			requests <- req
		}
	}()
	grace, logErr := bank.CallTimeout, error(nil)
	for serving := true; serving; {
		select {
		case req, more := <-requests:
			if serving = more; more {
				c.begin(req.Transfer, func(r bank.Result) { respond(harness.Response{Number: req.Number, Result: &r}) })
			}
		case logErr = <-c.log.Failed:
			// Exit, so that a successor reopens the log.
			serving, grace = false, time.Second
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	stats, err := c.close(ctx)
	last := harness.Response{Closed: &stats}
	if err = cmp.Or(explain(logErr), err); err != nil {
		last.Failed = err.Error()
		fmt.Fprintf(os.Stderr, "twophase: coordinator %d leaves: %v\n", os.Getpid(), err)
	}
	respond(last)
	if err != nil {
		return 1
	}
	return 0
}

// explain names a full disk as the cause, if it is.
func explain(err error) error {
	if isDiskFull(err) {
		return fmt.Errorf("the disk of the decision log is full: %w", err)
	}
	return err
}
