// Command register replicates a register to three nodes over loopback TCP, through a paused peer, a
// slow one, a reconnect, a change of leader and a wrong address. node.go is the node. This file is
// the scenario, and cluster.go its network.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/pipeline"
)

func main() {
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "register replicates writes to three nodes on loopback TCP. It takes no arguments.")
	}
	if flag.Parse(); flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	log.SetFlags(0) // the library logs through slog's default logger, which writes here
	log.SetPrefix("      log | ")
	if err := run(os.Stdout, waitlist.SystemClock(), time.Sleep); err != nil {
		fmt.Fprintln(os.Stderr, "register:", err)
		os.Exit(1)
	}
}

const introduction = `Three nodes replicate one value over loopback TCP. They are ams, fra and lon, and ams leads.
Each fault below is injected on purpose. Lines marked "log |" are what the library logs about it, on stderr.
`

// run plays the scenario. sleep lets time pass on clock.
func run(stdout io.Writer, clock waitlist.Clock, sleep func(time.Duration)) (err error) {
	c, err := startCluster(clock, "ams", "fra", "lon")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	ams, fra := c.nodes["ams"], c.nodes["fra"]
	ams.Lead(1)

	steps := []struct {
		fault string
		play  func() (result string, err error)
	}{
		{"lon pauses.", func() (string, error) {
			return "2,000 writes succeed without lon.", c.whilePaused("lon", func() error { return writeMany(ams, 2000, nil) })
		}},
		{"lon resumes, and fra pauses.", func() (string, error) {
			return "500 writes succeed without fra.", c.whilePaused("fra", func() error { return writeMany(ams, 500, nil) })
		}},
		{"lon slows to half of the load. Then fra pauses again, so every write needs lon.", func() (string, error) {
			return "Some writes are rejected as safe to retry. All others succeed, and none times out.", needSlowReplica(c)
		}},
		{"Both connections of ams break, halfway through the writes v1 to v500.", func() (string, error) {
			err := writeMany(ams, 500, func() { c.breakConnections("ams") })
			sleep(1200 * time.Millisecond) // the library logs a reconnect once the connection has lasted
			return "ams reconnects, and all 500 succeed.", err
		}},
		{"fra becomes the leader, and nobody tells ams.", func() (string, error) { return changeLeader(ams, fra) }},
		{"fra can no longer reach the others.", func() (string, error) {
			c.isolate("fra")
			lost := write(fra, "w2")
			sleep(timeout)
			return fmt.Sprint("A write to fra fails: ", <-lost), nil
		}},
		{"ams is given the address of fra for lon too.", func() (string, error) { return misdirect(c) }},
	}
	fmt.Fprint(stdout, introduction)
	for _, step := range steps {
		fmt.Fprintln(stdout, "\nFault: ", step.fault)
		result, err := step.play()
		if err != nil {
			return err
		}
		fmt.Fprintln(stdout, "Result:", result)
	}
	return nil
}

// changeLeader lets fra read and write in a new term, and then tries a write at ams.
func changeLeader(ams, fra *node) (result string, err error) {
	fra.Lead(2)
	var value string
	read := make(chan error, 1)
	fra.Read(func(v string, err error) {
		value = v
		read <- err
	})
	if err := errors.Join(<-read, <-write(fra, "w1")); err != nil {
		return "", err
	}
	<-write(ams, "stale") // from the responses to this, if not before, ams learns of the new term
	return fmt.Sprintf("fra reads %q. A write to ams is rejected: %v", value, <-write(ams, "stale")), nil
}

// misdirect makes ams dial fra in place of lon, and waits until that dial has failed.
func misdirect(c *cluster) (result string, err error) {
	ams := c.nodes["ams"]
	ams.Connect("lon", func(ctx context.Context) (net.Conn, error) { return c.dial(ctx, "ams", "fra") })
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(tick) {
		if err := pipeline.ConnErr(ams.list, ams.peers.ID("lon")); errors.Is(err, errWrongPeer) {
			return fmt.Sprint("fra does not count twice: ", err), nil
		}
	}
	return "", errors.New("ams has not noticed the wrong address")
}

func write(n *node, value string) <-chan error {
	reply := make(chan error, 1)
	n.Write(value, func(err error) { reply <- err })
	return reply
}

// offer is write, but reports false if the write was rejected for overload, which is known at once.
func offer(n *node, value string) (reply <-chan error, accepted bool) {
	result := make(chan error, 1)
	var rejected atomic.Bool
	n.Write(value, func(err error) {
		rejected.Store(errors.Is(err, waitlist.ErrFull))
		result <- err
	})
	return result, !rejected.Load()
}

func firstError(replies []<-chan error) error {
	for _, reply := range replies {
		if err := <-reply; err != nil {
			return err
		}
	}
	return nil
}

// writeMany writes v1 to v<count>, 500 at a time, and retries those that are rejected. It calls halfway, which may be
// nil, with writes in flight.
func writeMany(n *node, count int, halfway func()) error {
	var replies []<-chan error
	for i := 1; i <= count; i++ {
		reply, accepted := offer(n, fmt.Sprint("v", i))
		for ; !accepted; reply, accepted = offer(n, fmt.Sprint("v", i)) {
			time.Sleep(tick)
		}
		replies = append(replies, reply)
		if i == count/2 && halfway != nil {
			halfway()
		}
		if len(replies) == 500 || i == count {
			if err := firstError(replies); err != nil {
				return err
			}
			replies = nil
		}
	}
	return nil
}

// tick is the pace of a steady load, and the delay before a retry.
const tick = 10 * time.Millisecond

// outrun offers n 6,000 writes a second, and allows a slow replica half as many responses, until done reports true. It
// returns the replies to the writes that n has accepted.
func outrun(n *node, allow func(responses int), done func(accepted, rejected int) bool) (replies []<-chan error) {
	const perTick = 60
	for next, rejected := time.Now(), 0; !done(len(replies), rejected); next = next.Add(tick) {
		time.Sleep(time.Until(next)) // late ticks are made up for, so that the replica keeps its speed
		allow(perTick / 2)
		for range perTick {
			if reply, accepted := offer(n, "load"); accepted {
				replies = append(replies, reply)
			} else {
				rejected++
			}
		}
	}
	return replies
}

// needSlowReplica lets lon fall behind a steady load, and then pauses fra, so that every write needs lon. The load goes on
// until some writes have been rejected, and many accepted. It fails unless all that were accepted succeed.
func needSlowReplica(c *cluster) error {
	const writes = 3000
	return c.whileSlow("lon", func(allow func(int)) error {
		replies := outrun(c.nodes["ams"], allow, func(accepted, _ int) bool { return accepted >= writes })
		return c.whilePaused("fra", func() error {
			needLon := outrun(c.nodes["ams"], allow, func(accepted, rejected int) bool { return accepted >= writes && rejected > 0 })
			allow(math.MaxInt) // the load has ended
			return firstError(append(replies, needLon...))
		})
	})
}
