//go:build unix

// Twophase moves money between accounts at two PostgreSQL servers, all or nothing, and
// kills whoever takes part to show that it stays so.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const usage = `Usage: twophase [-transfers 1000]

Moves money between accounts at two PostgreSQL servers by two-phase commit: each
transfer is prepared at both (PREPARE TRANSACTION) and parked in a waitlist until
both have voted. Then the coordinator writes the decision to its log and sends it.

The program starts two servers of its own in a temporary folder, and a coordinator
process. While clients transfer money it kills the coordinator at the worst moments, and
then one of the servers, with kill -9. In the end it counts the money. It needs the server
programs of PostgreSQL 11 or later, which are looked for in PATH and in /usr/lib/postgresql.
`

func main() {
	if isCoordinator() {
		os.Exit(runCoordinator(os.Stdin, os.Stdout))
	}
	transfers := flag.Int("transfers", 1000, "")
	flag.Usage = func() { fmt.Fprint(flag.CommandLine.Output(), usage) }
	flag.Parse()
	if flag.NArg() > 0 || *transfers < 1 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := show(ctx, *transfers)
	if ctx.Err() != nil {
		err = errors.New("interrupted") // and whatever came of that is no news
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "twophase:", err)
		os.Exit(1)
	}
}

const openingBalance = 1000 // of each account

// show has clients ask for transfers, a third with nothing in the way, a third while the
// coordinator is killed and a third while a server is. Then it counts the money.
func show(ctx context.Context, transfers int) (err error) {
	cluster, err := startCluster(ctx, "north", "south")
	if err != nil {
		return err
	}
	defer cluster.stop()
	o, err := openOffice(ctx, cluster, "bank", 100, openingBalance)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = errors.Join(o.ping(ctx), err) // the likely cause first
		}
	}()
	k := &keeper{job: job{Folder: filepath.Join(cluster.scratch.Path, "coordinator"), Banks: o.banks}}
	defer k.kill() // what is left of it if something below has failed
	k.died = func(at crashAt, _ error) {
		left, _ := o.leftPrepared(ctx)
		fmt.Printf("  killed at the step %q; left prepared at the servers: %d\n", at.Step, len(slices.Concat(left...)))
	}
	third := func(what string) error {
		began := time.Now()
		fmt.Println(what)
		if err := o.serve(ctx, k, (transfers+2)/3, 16); err != nil {
			return err
		}
		fmt.Printf("  done in %v\n", time.Since(began).Round(time.Millisecond))
		return nil
	}

	if err := third("Transfers with nothing in the way:"); err != nil {
		return err
	}
	if _, err := k.stop(); err != nil {
		return err
	}
	after := max(transfers/30, 1)
	k.crashes = []crashAt{{stepAllVoted, after}, {stepDecided, after}, {stepHalfSent, after}}
	if err := third("Transfers while the coordinator is killed again and again:"); err != nil {
		return err
	}
	accident := make(chan error, 1)
	go func() {
		time.Sleep(50 * time.Millisecond) // for some transfers to be under way
		err := cluster.servers[1].kill()
		time.Sleep(500 * time.Millisecond)
		accident <- errors.Join(err, cluster.servers[1].start(ctx))
	}()
	err = third("Transfers while a server is killed, and started again half a second later:")
	if err := errors.Join(<-accident, err); err != nil {
		return err
	}
	if _, err := k.stop(); err != nil {
		return err
	}
	if err := o.audit(ctx); err != nil {
		return fmt.Errorf("the books are wrong:\n%w", err)
	}
	fmt.Printf("The books are right: %d in all, as at the beginning. Every transfer is at both servers or at none, "+
		"as its client was told, and none is left prepared.\n", o.total())
	return nil
}
