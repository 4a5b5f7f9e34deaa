package kafka

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A follower is the leader's view of a replica.
//
// Under steady load, the high watermark rises while a distant follower's fetch is in flight, so
// that follower never reaches it. A follower therefore returns to the ISR in two steps:
//
//  1. When it keeps up with the leader's log, it becomes a joiner. A joiner is a member of the
//     list's quorum that has no ack, so the high watermark stops.
//  2. When it holds all committed records, it enters the ISR, and its fetches count as acks.
//
// A joiner that falls behind or falls silent leaves the quorum, and the high watermark rises again.
type follower struct {
	fetchOffset    int64
	caughtUp       time.Time // when it last had the leader's whole log
	lastFetch      time.Time
	endAtLastFetch int64 // the leader's log end offset
	joining        bool  // it is in the quorum, but not in the ISR
}

func (l *leader) hasMinISR() bool { return len(*l.isr.Load()) >= l.minISR }

// holdsCommitted reports whether a log that ends at end has every record that may have been
// acknowledged. That includes all that the leader inherited, since its checkpoint may be stale.
func (l *leader) holdsCommitted(end int64) bool { return end >= max(l.HighWatermark(), l.inherited) }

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
	// caughtUp cannot tell whether a follower keeps up, because it starts at the leader's startup.
	// With the whole of lagMax, a slow follower would join and leave in turn, and stall commits.
	keepsUp := next >= f.endAtLastFetch && now.Sub(f.lastFetch) <= l.cluster.lagMax/2
	f.fetchOffset, f.lastFetch, f.endAtLastFetch = next, now, end

	if !slices.Contains(*l.isr.Load(), id) {
		l.rejoinLocked(id, keepsUp)
	} else if !l.FollowerFetched(id, next) {
		// It has lost records. If it stayed in the quorum as a joiner, its old acks would count.
		l.removeLocked(id)
	}
	return nil
}

// rejoinLocked processes the fetch of a follower outside the ISR.
func (l *leader) rejoinLocked(id int32, keepsUp bool) {
	f := l.followers[id]
	if !f.joining {
		if !keepsUp && !l.holdsCommitted(f.fetchOffset) {
			return // commits would have to wait too long for it
		}
		f.joining = true
		l.WaitFor(l.quorumLocked())
	}
	// SetQuorum cannot make this check, since it ignores match for a peer that is a member already.
	// The high watermark has stopped, so it cannot pass the joiner after the check.
	if l.holdsCommitted(f.fetchOffset) {
		l.admitLocked(id)
	} else if !keepsUp {
		l.removeLocked(id)
	}
}

// admitLocked moves a joiner into the ISR.
func (l *leader) admitLocked(id int32) {
	f, old := l.followers[id], *l.isr.Load()
	isr := slices.Sorted(slices.Values(append(slices.Clone(old), id)))
	f.joining = false
	l.publish(isr) // before the ack, since the requests that it releases check the size of the ISR
	reached := l.Committed.Stats().Reached
	l.FollowerFetched(id, f.fetchOffset)
	released := int(l.Committed.Stats().Reached - reached)
	l.cluster.onISRChange(ISRChange{l.name, old, isr, l.HighWatermark(), released})
}

// removeLagging removes the ISR members and joiners that have lagged for longer than lagMax.
func (l *leader) removeLagging(now time.Time) {
	l.isrMu.Lock()
	defer l.isrMu.Unlock()
	end, quorum := l.log.End(), l.quorumLocked()
	var late []int32
	for id, f := range l.followers {
		if slices.Contains(quorum, id) && f.fetchOffset < end && now.Sub(f.caughtUp) > l.cluster.lagMax {
			late = append(late, id)
		}
	}
	if len(late) > 0 {
		l.removeLocked(late...)
	}
}

// removeLocked removes ISR members or joiners from the quorum.
func (l *leader) removeLocked(ids ...int32) {
	old := *l.isr.Load()
	isr := slices.DeleteFunc(slices.Clone(old), func(id int32) bool { return slices.Contains(ids, id) })
	for _, id := range ids {
		l.followers[id].joining = false
	}
	l.publish(isr) // first, for the reason given at WaitFor
	released := l.WaitFor(l.quorumLocked())
	if len(isr) < len(old) || released > 0 {
		l.cluster.onISRChange(ISRChange{l.name, old, isr, l.HighWatermark(), released})
	}
}

// quorumLocked returns the replicas that the high watermark waits for: the ISR and the joiners.
func (l *leader) quorumLocked() []int32 {
	replicas := slices.Clone(*l.isr.Load())
	for id, f := range l.followers {
		if f.joining {
			replicas = append(replicas, id)
		}
	}
	return replicas
}

func (l *leader) publish(isr []int32) {
	l.isr.Store(&isr)
	l.cluster.setInSync(l.name, isr)
}
