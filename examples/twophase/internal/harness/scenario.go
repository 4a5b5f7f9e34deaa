//go:build unix

// Package harness runs clients against a coordinator process, injects crashes and audits the result.
package harness

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/postgres"
)

const OpeningBalance = 1000 // of each account

// Scenario runs transfers without failures, with coordinator crashes and with a server crash, and then audits them.
func Scenario(ctx context.Context, transfers int) (err error) {
	cluster, err := postgres.StartCluster(ctx, "north", "south")
	if err != nil {
		return err
	}
	defer cluster.Stop()
	w, err := OpenWorkload(ctx, cluster, "bank", 100, OpeningBalance)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = errors.Join(w.Ping(ctx), err) // the likely cause first
		}
	}()
	sup := &Supervisor{Config: Config{Dir: filepath.Join(cluster.Scratch.Path, "coordinator"), Banks: w.Banks}}
	defer sup.Kill()
	sup.OnExit = func(at failpoint.CrashAt, _ error) {
		left, _ := w.LeftPrepared(ctx)
		fmt.Printf("  killed at the step %q; left prepared at the servers: %d\n", at.Step, len(slices.Concat(left...)))
	}
	phase := func(what string) error {
		began := time.Now()
		fmt.Println(what)
		if err := w.Run(ctx, sup, (transfers+2)/3, 16); err != nil {
			return err
		}
		fmt.Printf("  done in %v\n", time.Since(began).Round(time.Millisecond))
		return nil
	}

	if err := phase("Transfers without failures:"); err != nil {
		return err
	}
	if _, err := sup.Stop(); err != nil {
		return err
	}
	after := max(transfers/30, 1)
	sup.Crashes = []failpoint.CrashAt{{Step: failpoint.AllVoted, After: after}, {Step: failpoint.Decided, After: after}, {Step: failpoint.HalfSent, After: after}}
	if err := phase("Transfers while the coordinator is killed again and again:"); err != nil {
		return err
	}
	restarted := make(chan error, 1)
	go func() {
		time.Sleep(50 * time.Millisecond) // lets transfers start
		err := cluster.Servers[1].Kill()
		time.Sleep(500 * time.Millisecond)
		restarted <- errors.Join(err, cluster.Servers[1].Start(ctx))
	}()
	err = phase("Transfers while a server is killed, and started again half a second later:")
	if err := errors.Join(<-restarted, err); err != nil {
		return err
	}
	if _, err := sup.Stop(); err != nil {
		return err
	}
	if err := w.Audit(ctx); err != nil {
		return fmt.Errorf("the audit failed:\n%w", err)
	}
	fmt.Printf("The audit passed: %d in all, as at the beginning. Every transfer is at both servers or at none, "+
		"as its client was told, and none is left prepared.\n", w.total())
	return nil
}
