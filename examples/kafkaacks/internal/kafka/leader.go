package kafka

import (
	"slices"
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

// A follower is the leader's view of a replica.
type follower struct {
	fetchOffset    int64
	caughtUp       time.Time // when it last had the leader's whole log
	lastFetch      time.Time
	endAtLastFetch int64 // the leader's log end offset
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
	case err == nil && acks == acksAll && len(*l.isr.Load()) < l.minISR:
		// Nothing is written, so a retry is safe.
		err = kerr.NotEnoughReplicas
	}
	if err == nil {
		l.mu.Lock() // held while parking, so that requests are parked in log order
		if info, err = l.appendOnceLocked(b, info); err == nil && acks == acksAll {
			start := time.Now()
			l.DelayProduce(info.Last(), l.minISR, timeout, s, func(err error) {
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

// recordFetch updates a follower's state and ISR membership. After an error the fetch must not be served.
func (l *leader) recordFetch(id int32, next int64, now time.Time) error {
	l.isrMu.Lock()
	defer l.isrMu.Unlock()
	f := l.followers[id]
	if f == nil {
		return kerr.ReplicaNotAvailable
	}
	end := l.log.End()
	// Until its first fetch is served, a follower has nothing that this leader appended. If it has more than the
	// leader started with, those are other records under the same offsets, however far the log has grown since.
	if next < 0 || next > end || f.lastFetch.IsZero() && next > l.inherited {
		return kerr.OffsetOutOfRange
	}
	// Under steady load a follower never reaches the log end. As in Kafka, it was caught up at its previous fetch if
	// it now has all that the leader had then.
	if next >= end {
		f.caughtUp = now
	} else if next >= f.endAtLastFetch && f.lastFetch.After(f.caughtUp) {
		f.caughtUp = f.lastFetch
	}
	f.fetchOffset, f.lastFetch, f.endAtLastFetch = next, now, end

	if isr := *l.isr.Load(); !slices.Contains(isr, id) {
		l.expandISRLocked(id, next, isr)
	} else if !l.FollowerFetched(id, next) {
		l.shrinkISRLocked(id)
	}
	return nil
}

// expandISRLocked adds a follower that has all committed records. One that is behind tries again with its next fetch.
func (l *leader) expandISRLocked(id int32, next int64, old []int32) {
	isr := slices.Sorted(slices.Values(append(slices.Clone(old), id)))
	if l.ExpandISR(isr, id, next) == nil {
		l.publish(isr)
		l.cluster.onISRChange(ISRChange{l.name, old, isr, l.HighWatermark(), 0})
	}
}

// removeLagging shrinks the ISR by the followers that have lagged for longer than lagMax.
func (l *leader) removeLagging(now time.Time) {
	l.isrMu.Lock()
	defer l.isrMu.Unlock()
	end := l.log.End()
	var late []int32
	for id, f := range l.followers {
		if f.fetchOffset < end && now.Sub(f.caughtUp) > l.cluster.lagMax {
			late = append(late, id)
		}
	}
	l.shrinkISRLocked(late...)
}

func (l *leader) shrinkISRLocked(ids ...int32) {
	old := *l.isr.Load()
	isr := slices.DeleteFunc(slices.Clone(old), func(id int32) bool { return slices.Contains(ids, id) })
	if len(isr) < len(old) {
		l.publish(isr)
		released := l.ShrinkISR(isr)
		l.cluster.onISRChange(ISRChange{l.name, old, isr, l.HighWatermark(), released})
	}
}

func (l *leader) publish(isr []int32) {
	l.isr.Store(&isr)
	l.cluster.setInSync(l.name, isr)
}
