package kafka

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/waitlist-go/waitlist/examples/internal/retry"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// follow is the replica fetcher for the partitions of one leader.
func (b *Broker) follow(leader int32) {
	for ; b.ctx.Err() == nil; retry.Sleep(b.ctx, retry.Interval) {
		if address, alive := b.cluster.addressOf(leader); alive {
			// After any error, the next attempt resumes at the log end offsets.
			_ = b.followOnce(leader, address)
		}
	}
}

func (b *Broker) followOnce(leader int32, address string) error {
	req := b.nextFetch(leader)
	if len(req.Topics) == 0 {
		return nil
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		return err
	}
	defer client.Close()
	for ; ; req = b.nextFetch(leader) {
		resp, err := client.SeedBrokers()[0].Request(b.ctx, req)
		if err != nil {
			return err
		}
		if err := b.store(resp.(*kmsg.FetchResponse)); err != nil {
			return err
		}
	}
}

// nextFetch fetches from each log end offset. The map's random order keeps MaxBytes from starving a partition. The
// wait stays below lagMax, or an idle follower would seem to lag.
func (b *Broker) nextFetch(leader int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = b.ID
	req.MaxWaitMillis = int32(min(b.cluster.lagMax/4, replicaFetchWait).Milliseconds())
	req.MinBytes, req.MaxBytes = 1, maxFetchBytes
	req.SessionEpoch = -1 // no incremental fetches
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, r := range b.replicas {
		if r.follows == leader {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = name.Index, r.log.End(), storage.MaxBatchSize
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.Partitions = name.Topic, append(t.Partitions, p)
			req.Topics = append(req.Topics, t)
		}
	}
	return req
}

// store appends the fetched batches. An error in one partition does not affect the others.
func (b *Broker) store(resp *kmsg.FetchResponse) error {
	var errs []error
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err := kerr.ErrorForCode(p.ErrorCode)
			if log := b.logOf(storage.TopicPartition{Topic: t.Topic, Index: p.Partition}); log == nil {
				err = kerr.UnknownTopicOrPartition
			} else if err == nil {
				err = log.AppendCopy(p.RecordBatches)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("%s/%d: %w", t.Topic, p.Partition, err))
			}
		}
	}
	return errors.Join(errs...)
}

// replicaFetchWait is replica.fetch.wait.max.ms. It also bounds the time until a new topic is replicated.
const replicaFetchWait = 100 * time.Millisecond
