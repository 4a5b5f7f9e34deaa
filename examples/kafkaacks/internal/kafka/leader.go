package kafka

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/purgatory"
	"github.com/waitlist-go/waitlist/examples/kafkaacks/internal/storage"
)

// A leader appends to a partition and maintains its ISR. Purgatory callbacks may run under mu or isrMu.
type leader struct {
	*purgatory.Partition
	name      storage.TopicPartition
	cluster   *Cluster
	log       *storage.Log
	minISR    int
	inherited int64 // the log end offset at startup

	mu        sync.Mutex // orders appends
	producers storage.Producers

	isrMu     sync.Mutex // orders ISR changes
	followers map[int32]*follower
	isr       atomic.Pointer[[]int32] // sorted; read without the lock
}

func newLeader(b *Broker, name storage.TopicPartition, a Assignment, log *storage.Log, known storage.Producers, highWatermark int64) *leader {
	l := &leader{
		Partition: purgatory.New(b.ID, a.ISR, highWatermark, log.End()),
		name:      name, cluster: b.cluster, log: log, minISR: a.minISR, inherited: log.End(),
		producers: known, followers: make(map[int32]*follower),
	}
	for _, id := range a.replicas[1:] {
		l.followers[id] = &follower{caughtUp: time.Now()}
	}
	l.isr.Store(&a.ISR)
	b.cluster.Metrics.track(l.Committed, l.Appended)
	return l
}

const (
	acksNone   = 0
	acksLeader = 1
	acksAll    = -1
)

// append writes a batch, and calls done with its base offset or a Kafka error once acks is satisfied. done must not
// block.
func (l *leader) append(b []byte, acks int16, timeout time.Duration, s *waitlist.Session, done func(base int64, err error)) {
	info, err := storage.ParseProduced(b)
	switch {
	case err == nil && info.Size > storage.MaxBatchSize:
		err = kerr.MessageTooLarge
		l.cluster.logf("%s: rejected a batch of %d bytes: the limit is %d", l.name, info.Size, storage.MaxBatchSize)
	case err == nil && acks == acksAll && !l.hasMinISR():
		// Nothing is written, so a retry is safe.
		err = kerr.NotEnoughReplicas
	}
	if err == nil {
		l.mu.Lock() // held while parking, so that requests are parked in log order
		if info, err = l.appendOnceLocked(b, info); err == nil && acks == acksAll {
			start := time.Now()
			l.DelayProduce(info.Last(), timeout, s, l.hasMinISR, func(err error) {
				if err == nil {
					l.cluster.Metrics.produced(time.Since(start))
				}
				done(info.Base, err)
			})
		}
		l.mu.Unlock()
	}
	if err != nil {
		done(-1, err)
		return
	}
	if acks != acksAll {
		done(info.Base, nil)
	}
	l.LeaderAppended(info.Last())
}

// appendOnceLocked appends a batch unless it is a duplicate.
func (l *leader) appendOnceLocked(b []byte, info storage.BatchInfo) (storage.BatchInfo, error) {
	repeated, err := l.producers.Check(info)
	if err != nil {
		return info, err
	}
	if repeated != nil {
		// A retry waits for the original batch, which may not be committed yet.
		return *repeated, nil
	}
	if info, err = l.log.Append(b, info); err == nil {
		l.producers.Record(info)
	}
	return info, err
}
