// Package workload produces and consumes records with franz-go, and checks that none is lost or duplicated.
package workload

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
)

// A Load is a producer and a consumer. The producer is idempotent and numbers its records, so each record's number
// must equal its offset, both when acknowledged and when consumed.
type Load struct {
	topic    string
	Producer *kgo.Client
	consumer *kgo.Client
	idle     chan struct{} // closed: no more records are produced
	Group    sync.WaitGroup

	mu       sync.Mutex
	produced []int64 // by partition
	consumed []int64 // by partition
	acked    int     // in all
	inFlight int     // not acknowledged yet, in all
	err      error
}

func New(brokers []string, topic string, partitions int) (*Load, error) {
	l := &Load{topic: topic, idle: make(chan struct{}), produced: make([]int64, partitions), consumed: make([]int64, partitions)}
	from := make(map[int32]kgo.Offset)
	for p := range partitions {
		from[int32(p)] = kgo.NewOffset().AtStart()
	}
	seeds, soon := kgo.SeedBrokers(brokers...), kgo.MetadataMinAge(100*time.Millisecond) // a leader that returns is found sooner
	retryEOF := kgo.AlwaysRetryEOF()                                                     // a broker may die before its first response
	var err error
	l.Producer, err = kgo.NewClient(seeds, soon, retryEOF,
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerLinger(time.Millisecond))
	if err != nil {
		return nil, err
	}
	l.consumer, err = kgo.NewClient(seeds, soon, retryEOF,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}), kgo.FetchMaxWait(30*time.Second), kgo.FetchMinBytes(1))
	if err != nil {
		l.Producer.Close()
	}
	return l, err
}

// ProduceSteadily produces at a rate in each partition until it is told to stop.
func (l *Load) ProduceSteadily(ctx context.Context, rate int) {
	const steps = 50 // a second
	tick := time.NewTicker(time.Second / steps)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			for p := range l.produced {
				l.Produce(ctx, int32(p), rate/steps)
			}
		case <-l.idle:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Produce sends numbered records to a partition. It may block while many are not
// acknowledged.
func (l *Load) Produce(ctx context.Context, partition int32, n int) {
	for range n {
		l.mu.Lock()
		number := l.produced[partition]
		l.produced[partition]++
		l.inFlight++
		l.mu.Unlock()
		value := append(binary.BigEndian.AppendUint64(nil, uint64(number)), "an order of some length, as it may be"...)
		l.Producer.Produce(ctx, &kgo.Record{Topic: l.topic, Partition: partition, Value: value}, func(r *kgo.Record, err error) {
			l.mu.Lock()
			defer l.mu.Unlock()
			switch {
			case err != nil:
				l.failLocked("record %d of partition %d: %w", number, partition, err)
			case r.Offset != number:
				l.failLocked("record %d of partition %d was acknowledged at offset %d", number, partition, r.Offset)
			default:
				l.acked++
			}
			l.inFlight--
		})
	}
}

func (l *Load) failLocked(format string, args ...any) {
	l.err = errors.Join(l.err, fmt.Errorf(format, args...))
}

// Consume checks records until ctx ends or one is out of sequence.
func (l *Load) Consume(ctx context.Context) {
	for ctx.Err() == nil {
		fetches := l.consumer.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		l.mu.Lock()
		fetches.EachError(func(_ string, p int32, err error) { l.failLocked("consume partition %d: %w", p, err) })
		fetches.EachRecord(func(r *kgo.Record) {
			number := int64(binary.BigEndian.Uint64(r.Value))
			if want := l.consumed[r.Partition]; number != want || r.Offset != want {
				l.failLocked("partition %d: consumed record %d at offset %d, expected %d", r.Partition, number, r.Offset, want)
			}
			l.consumed[r.Partition] = r.Offset + 1
		})
		failed := l.err != nil
		l.mu.Unlock()
		if failed {
			return
		}
	}
}

func (l *Load) Acknowledged() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// Finish stops producing, waits until every record is acknowledged and consumed, and returns any violation.
func (l *Load) Finish(ctx context.Context) error {
	close(l.idle)
	var violation error
	err := retry.Until(ctx, time.Minute, "all records are consumed", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		violation = l.err
		return l.err != nil || l.inFlight == 0 && slices.Equal(l.consumed, l.produced)
	})
	return cmp.Or(violation, err)
}

// Stop closes the clients and waits for Group. Cancel the goroutines' context first.
func (l *Load) Stop() {
	l.Producer.Close()
	l.consumer.Close()
	l.Group.Wait()
}
