package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/scratch"
)

// show is what the program does.
type show struct {
	lag, phase time.Duration
	rate       int
	serve      bool

	began   time.Time
	cluster *cluster
}

// say prints a line with the time since the beginning.
func (s *show) say(format string, args ...any) {
	fmt.Printf("%6.2fs  %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// table prints rows of cells divided by tabs.
func (s *show) table(rows ...string) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, r := range rows {
		fmt.Fprintf(w, "         %s\t\n", r)
	}
	w.Flush()
}

func (s *show) run(ctx context.Context) (err error) {
	s.began = time.Now()
	folder, err := scratch.New("kafkaacks")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, folder.Remove()) }()
	s.cluster, err = newCluster(folder.Path, s.lag, func(c isrChange) {
		s.say("%s: in sync %v, were %v; high watermark %d; %d requests released", c.at, c.now, c.old, c.mark, c.released)
	})
	if err != nil {
		return err
	}
	defer s.cluster.close()
	for _, b := range s.cluster.living() {
		s.say("broker %d is at %s", b.id, b.address())
	}
	if err := s.cluster.create("orders", 2, [][]int32{{1, 2, 3}, {2, 3, 1}}); err != nil {
		return err
	}
	if s.serve {
		s.say("the topic orders has two partitions; interrupt to stop. You could say")
		s.say("kcat -b %s -t orders -P   and, elsewhere, -C", s.cluster.seeds()[0])
		<-ctx.Done()
		return nil
	}
	if err := s.loseFollower(ctx); err != nil {
		return err
	}
	s.books()
	return nil
}

func percentiles(h histogram) string {
	round := func(share float64) time.Duration { return h.quantile(share).Round(10 * time.Microsecond) }
	return fmt.Sprintf("%v\t%v\t%v", round(0.5), round(0.99), round(1))
}

// loseFollower kills a follower under load and starts it again.
func (s *show) loseFollower(ctx context.Context) error {
	const victim = 3 // it leads none of them, since leaders do not move
	s.say("%d records a second with acks=all and min.insync.replicas=2 in each of orders/0 and orders/1,", s.rate)
	s.say("led by brokers 1 and 2, and a consumer whose polls may wait for 30 s")
	load, err := newLoad(s.cluster, "orders", 2)
	if err != nil {
		return err
	}
	defer load.stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	load.wg.Go(func() { load.consume(ctx) })
	load.wg.Go(func() { load.produceSteadily(ctx, s.rate) })

	rows := []string{"\tacknowledged\tparked for: p50\tp99\tmax"}
	acked := 0
	phaseOver := func(name string) {
		h, n := s.cluster.metrics.takeProduces(), load.acknowledged()
		rows = append(rows, fmt.Sprintf("%s\t%d\t%s", name, n-acked, percentiles(h)))
		acked = n
	}
	pause(ctx, s.phase)
	phaseOver("all three")
	s.cluster.kill(victim)
	s.say("broker %d is killed", victim)
	if err := s.awaitInSync(ctx, 2); err != nil {
		return err
	}
	pause(ctx, 50*time.Millisecond) // what waited for it
	phaseOver("until it left")
	pause(ctx, s.phase)
	phaseOver("without it")
	if err := s.cluster.start(victim); err != nil {
		return err
	}
	s.say("broker %d is back", victim)
	if err := s.awaitInSync(ctx, 3); err != nil {
		return err
	}
	pause(ctx, s.phase)
	phaseOver("with it again")
	if err := load.finish(ctx); err != nil {
		return err
	}
	s.say("%d records acknowledged, and consumed once and in order", load.acknowledged())
	s.table(rows...)
	for i := range int32(2) {
		if err := sameOnAll(s.cluster, partitionName{"orders", i}); err != nil {
			return err
		}
	}
	s.say("all in-sync replicas of orders have the same bytes up to the high watermark")
	return nil
}

func (s *show) awaitInSync(ctx context.Context, n int) error {
	tooFew := func(a assignment) bool { return len(a.inSync) != n }
	for slices.ContainsFunc(s.cluster.metadata("orders"), tooFew) {
		if pause(ctx, 5*time.Millisecond); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// books prints what has become of everything that was parked.
func (s *show) books() {
	s.cluster.close()
	ends, parked := s.cluster.metrics.books()
	s.say("all brokers are stopped. What was parked in their lists, followers' fetches included:")
	s.table("reached\ttimed out\tsession ended\taborted by shutdown\tstill there", fmt.Sprintf("%d\t%d\t%d\t%d\t%d",
		ends[waitlist.EndReached], ends[waitlist.EndTimedOut], ends[waitlist.EndSession], ends[waitlist.EndClosed], parked))
}

// sameOnAll tells whether all living replicas in sync have what consumers can see.
func sameOnAll(c *cluster, name partitionName) error {
	mark := c.leading(name).highWatermark() // before the set: it may shrink
	inSync := c.inSync(name)
	var others []byte
	for _, b := range c.living() {
		if !slices.Contains(inSync, b.id) {
			continue
		}
		have, err := b.logOf(name).read(0, mark, math.MaxInt, true)
		if err != nil {
			return err
		}
		if others != nil && !bytes.Equal(have, others) {
			return fmt.Errorf("%s: broker %d differs from others below the high watermark %d", name, b.id, mark)
		}
		others = have
	}
	return nil
}
