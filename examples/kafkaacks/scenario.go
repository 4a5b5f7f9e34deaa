//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/internal/report"
	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/internal/scratch"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/kafka"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/workload"
)

// A scenario kills and restarts a follower under load.
type scenario struct {
	lag, phase time.Duration
	rate       int
	serve      bool

	*report.Log
	cluster *kafka.Cluster
}

func (s *scenario) run(ctx context.Context) (err error) {
	dir, err := scratch.New("kafkaacks")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return err
	}
	maxLogs := int(min(files.Cur, math.MaxInt32)) / 10 * 9 // the rest is for connections and checkpoints
	s.cluster, err = kafka.NewCluster(dir.Path, s.lag, maxLogs, func(c kafka.ISRChange) {
		s.Printf("%s: in sync %v, were %v; high watermark %d; %d requests released", c.Partition, c.New, c.Old, c.HighWatermark, c.Released)
	}, s.Printf)
	if err != nil {
		return err
	}
	defer s.cluster.Close()
	for _, b := range s.cluster.LiveBrokers() {
		s.Printf("broker %d is at %s", b.ID, b.Address())
	}
	if err := s.cluster.Create("orders", 2, [][]int32{{1, 2, 3}, {2, 3, 1}}); err != nil {
		return err
	}
	if s.serve {
		s.Printf("the topic orders has two partitions; interrupt to stop. Try:")
		s.Printf("kcat -b %s -t orders -P   and, elsewhere, -C", s.cluster.Seeds()[0])
		<-ctx.Done()
		return nil
	}
	if err := s.loseFollower(ctx); err != nil {
		return err
	}
	s.cluster.Close()
	ends, parked := s.cluster.Metrics.Totals()
	s.Printf("all brokers are stopped. How their entries ended, including followers' fetches:")
	s.Table("reached\ttimed out\tsession ended\taborted by shutdown\tstill there", fmt.Sprintf("%d\t%d\t%d\t%d\t%d",
		ends[waitlist.EndReached], ends[waitlist.EndTimedOut], ends[waitlist.EndSession], ends[waitlist.EndClosed], parked))
	return nil
}

// loseFollower kills a follower under load and starts it again.
func (s *scenario) loseFollower(ctx context.Context) error {
	const victim = 3 // it leads none of them, since leaders do not move
	s.Printf("%d records a second with acks=all and min.insync.replicas=2 in each of orders/0 and orders/1,", s.rate)
	s.Printf("led by brokers 1 and 2, and a consumer whose polls may wait for 30 s")
	load, err := workload.New(s.cluster.Seeds(), "orders", 2)
	if err != nil {
		return err
	}
	defer load.Stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	load.Group.Go(func() { load.Consume(ctx) })
	load.Group.Go(func() { load.ProduceSteadily(ctx, s.rate) })

	rows := []string{"\tacknowledged\tparked for: p50\tp99\tmax"}
	acked := 0
	phaseOver := func(name string) {
		h, n := s.cluster.Metrics.TakeProduces(), load.Acknowledged()
		rows = append(rows, fmt.Sprintf("%s\t%d\t%v\t%v\t%v", name, n-acked,
			report.Percentile(h, 50), report.Percentile(h, 99), report.Percentile(h, 100)))
		acked = n
	}
	retry.Sleep(ctx, s.phase)
	phaseOver("all three")
	s.cluster.Kill(victim)
	s.Printf("broker %d is killed", victim)
	if err := s.awaitInSync(ctx, 2); err != nil {
		return err
	}
	retry.Sleep(ctx, 50*time.Millisecond) // lets the released requests complete
	phaseOver("until it left")
	retry.Sleep(ctx, s.phase)
	phaseOver("without it")
	if err := s.cluster.Start(victim); err != nil {
		return err
	}
	s.Printf("broker %d is back", victim)
	if err := s.awaitInSync(ctx, 3); err != nil {
		return err
	}
	retry.Sleep(ctx, s.phase)
	phaseOver("with it again")
	if err := load.Finish(ctx); err != nil {
		return err
	}
	s.Printf("%d records acknowledged, and consumed once and in order", load.Acknowledged())
	s.Table(rows...)
	for i := range int32(2) {
		if err := kafka.VerifyReplicas(s.cluster, storage.TopicPartition{Topic: "orders", Index: i}); err != nil {
			return err
		}
	}
	s.Printf("all in-sync replicas of orders have the same bytes up to the high watermark")
	return nil
}

func (s *scenario) awaitInSync(ctx context.Context, n int) error {
	return retry.Until(ctx, 2*s.lag+time.Minute, fmt.Sprint("each ISR has size ", n), func() bool {
		return !slices.ContainsFunc(s.cluster.Metadata("orders"), func(a kafka.Assignment) bool { return len(a.ISR) != n })
	})
}
