// Command register replicates a register to three nodes over loopback TCP, through a paused peer, a reconnect and a change of
// leader. node.go is the node. This file is the scenario, and cluster.go its network.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/waitlist-go/waitlist"
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "register replicates writes to three nodes on loopback TCP. It takes no arguments.")
	}
	if flag.Parse(); flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(os.Stdout, waitlist.SystemClock(), time.Sleep); err != nil {
		fmt.Fprintln(os.Stderr, "register:", err)
		os.Exit(1)
	}
}

// run plays the scenario. sleep lets time pass on clock.
func run(stdout io.Writer, clock waitlist.Clock, sleep func(time.Duration)) error {
	c, err := startCluster(clock, "ams", "fra", "lon")
	if err != nil {
		return err
	}
	defer c.stop()
	ams, fra := c.nodes["ams"], c.nodes["fra"]

	const behind, writes = 2000, 500
	ams.Lead(1)
	if err := c.whilePaused("lon", func() error { return writeMany(ams, behind, nil) }); err != nil {
		return err
	}
	if err := c.whilePaused("fra", func() error { return writeMany(ams, writes, nil) }); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "ams leads: %d writes stored while lon was paused, and then %d while fra was\n", behind, writes)
	if err := writeMany(ams, writes, c.breakConnections); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "ams leads: %d writes stored, although every connection broke halfway\n", writes)

	fra.Lead(2)
	read := make(chan error, 1)
	fra.Read(func(value string, err error) {
		fmt.Fprintf(stdout, "fra leads: it reads %q\n", value)
		read <- err
	})
	if err := errors.Join(<-read, <-write(fra, "w1")); err != nil {
		return err
	}
	<-write(ams, "stale") // from the responses to this, if not before, ams learns of the new term
	fmt.Fprintln(stdout, "a write to ams:", <-write(ams, "stale"))

	c.isolate()
	lost := write(fra, "w2")
	sleep(timeout)
	fmt.Fprintln(stdout, "a write to fra, cut off from the others:", <-lost)

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, n := range c.nodes {
		err = errors.Join(err, n.Shutdown(ctx))
	}
	return err
}

func write(n *node, value string) <-chan error {
	reply := make(chan error, 1)
	n.Write(value, func(err error) { reply <- err })
	return reply
}

// writeMany writes v1 to v<count>, 500 at a time. It calls halfway, which may be nil, with writes in flight.
func writeMany(n *node, count int, halfway func()) error {
	var replies []<-chan error
	for i := 1; i <= count; i++ {
		replies = append(replies, write(n, fmt.Sprint("v", i)))
		if i == count/2 && halfway != nil {
			halfway()
		}
		if len(replies) == 500 || i == count {
			for _, reply := range replies {
				if err := <-reply; err != nil {
					return err
				}
			}
			replies = nil
		}
	}
	return nil
}
